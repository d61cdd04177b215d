/** Which messages a clock reading belongs to. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kindName, MESSAGE_KINDS } from '../../../../src/paxos/message.ts';
import { isTimed, STILL_CLOCK } from '../../../../src/replica/group/ports.ts';

const test = suite('replica/group/ports');

test('a lease is granted, counted and checked with a clock reading taken after the message arrived (S21)', () => {
  const timed = Array.from({ length: MESSAGE_KINDS }, (_, kind) => kind).filter(isTimed);
  assert.equal(timed.map(kindName).sort(), ['HEARTBEAT', 'HEARTBEAT_REPLY', 'READ_INDEX', 'READ_INDEX_REPLY']);
});

test('without a clock, time does not advance', () => {
  STILL_CLOCK.read();
  assert.is(STILL_CLOCK.ms[0], 0);
});

test.run();
