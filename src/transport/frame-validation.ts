/**
 * Validates a frame from another node before it is copied into a worker's ring buffer, so that no field can make the
 * worker index out of bounds. This is needed even with TLS: a certificate proves who sent a frame, not that the frame
 * is well formed.
 * @hot
 */
import { assert } from '../base/assert.ts';
import { FRAME_BYTES_MAX, GROUPS_MAX } from '../base/limits.ts';
import { ACCEPT, isStopSign, LEARNED, MESSAGE_KINDS, PROMISE_VOTE, VOTE_VALUE } from '../paxos/message.ts';
import {
  FRAME_AUX_WORD,
  FRAME_AUX2_WORD,
  FRAME_BALLOT_WORD,
  FRAME_COMMIT_WORD,
  FRAME_GROUP_WORD,
  FRAME_HEADER_BYTES,
  FRAME_SLOT_WORD,
  FRAME_TYPE_WORD,
  FRAME_VALUE_LENGTH_WORD,
  isFrame,
} from './frame.ts';

/** A number is below 2^53, and so exact in JavaScript, if its upper 32 bits are less than this value. */
const HIGH_WORD_END = 2 ** 21;

/** Returns true if the frame's sender is `from`, its group is below `groups`, and all its numbers are below 2^53. */
export function isValidFrame(words: Int32Array, word: number, size: number, from: number, groups: number): boolean {
  assert(groups > 0 && groups <= GROUPS_MAX, 'a cluster must have at least one group');
  if (size > FRAME_BYTES_MAX || !isFrame(words, word, size)) return false;
  const type = words[word + FRAME_TYPE_WORD];
  const kind = (type >>> 8) & 0xffff;
  if ((type & 0xff) !== from || kind === 0 || kind >= MESSAGE_KINDS) return false;
  if (words[word + FRAME_GROUP_WORD] >>> 0 >= groups) return false;
  if (isStopSign(words[word + FRAME_VALUE_LENGTH_WORD]) && !mayStop(kind)) return false;
  return areNumbersValid(words, word);
}

/**
 * Returns true if messages of this kind may carry the stop-sign flag, which marks a value as a membership change. Only
 * messages that describe a slot's value may carry it.
 */
function mayStop(kind: number): boolean {
  return kind === ACCEPT || kind === LEARNED || kind === VOTE_VALUE || kind === PROMISE_VOTE;
}

/**
 * Returns true if the frame's ballot, slot, commit watermark and two auxiliary (AUX) fields are all between 0 and 2^53.
 * An auxiliary field may also be -1, which means absent.
 */
function areNumbersValid(words: Int32Array, word: number): boolean {
  if (words[word + FRAME_BALLOT_WORD + 1] >>> 0 >= HIGH_WORD_END) return false;
  if (words[word + FRAME_SLOT_WORD + 1] >>> 0 >= HIGH_WORD_END) return false;
  if (words[word + FRAME_COMMIT_WORD + 1] >>> 0 >= HIGH_WORD_END) return false;
  return isCountOrNone(words, word + FRAME_AUX_WORD) && isCountOrNone(words, word + FRAME_AUX2_WORD);
}

function isCountOrNone(words: Int32Array, word: number): boolean {
  const high = words[word + 1];
  return high === -1 ? words[word] === -1 : high >>> 0 < HIGH_WORD_END;
}

assert(FRAME_HEADER_BYTES === 64, 'the frame header size must equal the ring alignment');
