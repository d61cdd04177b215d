/** The vocabulary. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { VALUE_BYTES_MAX } from '../../../src/base/limits.ts';
import {
  ACCEPT,
  bytesOfValue,
  CHANGE,
  commandBytes,
  FORWARD,
  hasValue,
  isStopSign,
  kindName,
  LEARNED,
  MESSAGE_KINDS,
  PREPARE,
  SNAPSHOT_PART,
  STOP_SIGN,
  TRANSFER,
  VOTE_VALUE,
} from '../../../src/paxos/message.ts';

const test = suite('paxos/message');

test('exactly six kinds carry bytes', () => {
  const carriers = Array.from({ length: MESSAGE_KINDS }, (_, kind) => kind).filter(hasValue);
  assert.equal(carriers, [ACCEPT, LEARNED, VOTE_VALUE, SNAPSHOT_PART, FORWARD, CHANGE]);
});

test('every kind has a name of its own', () => {
  const names = Array.from({ length: MESSAGE_KINDS }, (_, kind) => kindName(kind));
  assert.is(new Set(names).size, MESSAGE_KINDS);
  assert.equal([kindName(PREPARE), kindName(TRANSFER), kindName(99)], ['PREPARE', 'TRANSFER', 'UNKNOWN']);
});

test('a stop-sign has bytes, and none of them are commands', () => {
  assert.equal([isStopSign(8), isStopSign(STOP_SIGN + 8), isStopSign(-1)], [false, true, false]);
  assert.equal([bytesOfValue(8), bytesOfValue(STOP_SIGN + 8)], [8, 8]);
  assert.equal([commandBytes(8), commandBytes(STOP_SIGN + 8)], [8, 0]);
  assert.ok(VALUE_BYTES_MAX < STOP_SIGN);
});

test.run();
