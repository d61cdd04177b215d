/** What no honest member sends is told from what it does. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { FRAME_BYTES_MAX } from '../../../src/base/limits.ts';
import {
  ACCEPT,
  FORWARD,
  HEARTBEAT,
  LEARNED,
  MESSAGE_KINDS,
  SNAPSHOT_PART,
  STOP_SIGN,
  VOTE_VALUE,
} from '../../../src/paxos/message.ts';
import { TYPE_COMMAND } from '../../../src/rings/layout.ts';
import {
  FRAME_AUX_WORD,
  FRAME_BALLOT_WORD,
  FRAME_COMMIT_WORD,
  FRAME_GROUP_WORD,
  FRAME_SLOT_WORD,
  FRAME_TYPE_WORD,
  FRAME_VALUE_LENGTH_WORD,
} from '../../../src/transport/frame.ts';
import { isValidFrame } from '../../../src/transport/frame-validation.ts';
import { writeFrame } from '../../support/transport-kit.ts';

const test = suite('transport/frame-validation');
const FROM = 2;
const GROUPS = 4;

/** A sound frame, changed. */
function judge(change: (words: Int32Array) => void, size = 64): boolean {
  const words = new Int32Array(64);
  writeFrame(words, 0, FROM, 3, 5, size);
  change(words);
  return isValidFrame(words, 0, size, FROM, GROUPS);
}

test('frames with and without a value are valid', () => {
  assert.ok(judge(() => {}));
  assert.ok(judge(() => {}, 100));
});

test('a frame must name its real sender', () => {
  assert.not.ok(judge((words) => (words[FRAME_TYPE_WORD] = (words[FRAME_TYPE_WORD] & ~0xff) | 1)));
});

test('a group number out of range is invalid', () => {
  for (const group of [GROUPS, -1, 2 ** 31 - 1]) {
    assert.not.ok(judge((words) => (words[FRAME_GROUP_WORD] = group)));
  }
});

test('kinds are those of the protocol', () => {
  const withKind = (kind: number) => (words: Int32Array) => {
    words[FRAME_TYPE_WORD] = (words[FRAME_TYPE_WORD] & 0xff00_00ff) | (kind << 8);
  };
  assert.not.ok(judge(withKind(0)));
  assert.not.ok(judge(withKind(MESSAGE_KINDS)));
  assert.not.ok(judge(withKind(HEARTBEAT | 0x100)), 'the byte above the kind is 0');
  assert.ok(judge(withKind(HEARTBEAT)));
});

test('a value is as long as its frame', () => {
  assert.not.ok(judge((words) => (words[FRAME_VALUE_LENGTH_WORD] = 7), 100));
  assert.not.ok(
    judge((words) => {
      words[FRAME_TYPE_WORD] = (words[FRAME_TYPE_WORD] & 0xff00_00ff) | (ACCEPT << 8);
      words[FRAME_VALUE_LENGTH_WORD] = -64;
    }, 64),
  );
});

test('a record of another type, a short frame and an oversized frame are invalid', () => {
  assert.not.ok(judge((words) => (words[FRAME_TYPE_WORD] = (TYPE_COMMAND << 24) | (HEARTBEAT << 8) | FROM)));
  const words = new Int32Array(32);
  writeFrame(words, 0, FROM, 0, 0, 64);
  assert.not.ok(isValidFrame(words, 0, 63, FROM, GROUPS));
  assert.not.ok(isValidFrame(words, 0, FRAME_BYTES_MAX + 1, FROM, GROUPS));
  assert.not.ok(isValidFrame(words, 0, -64, FROM, GROUPS));
});

test('ballots, slots and watermarks are numbers below 2^53', () => {
  for (const word of [FRAME_BALLOT_WORD, FRAME_SLOT_WORD, FRAME_COMMIT_WORD]) {
    assert.ok(judge((words) => (words[word + 1] = 2 ** 21 - 1)));
    assert.not.ok(judge((words) => (words[word + 1] = 2 ** 21)));
    assert.not.ok(judge((words) => (words[word + 1] = -1)));
  }
});

test('optional fields encode "none" as -1, and other negative values are invalid', () => {
  assert.ok(
    judge((words) => {
      words[FRAME_AUX_WORD] = -1;
      words[FRAME_AUX_WORD + 1] = -1;
    }),
  );
  assert.not.ok(judge((words) => (words[FRAME_AUX_WORD + 1] = -1)));
  assert.not.ok(judge((words) => (words[FRAME_AUX_WORD + 1] = -2)));
});

test('a stop-sign is valid only in messages that describe the value of a slot', () => {
  const stopIn = (kind: number): boolean =>
    judge((words) => {
      words[FRAME_TYPE_WORD] = (words[FRAME_TYPE_WORD] & ~0xff00) | (kind << 8);
      words[FRAME_VALUE_LENGTH_WORD] += STOP_SIGN;
    }, 100);
  assert.equal([ACCEPT, LEARNED, VOTE_VALUE, FORWARD, SNAPSHOT_PART].map(stopIn), [true, true, true, false, false]);
});

test.run();
