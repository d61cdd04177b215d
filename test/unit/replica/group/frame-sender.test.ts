/** Frames out of actions: to whom, with which value, and never before it is durable. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { crc32c } from '../../../../src/base/crc32c.ts';
import {
  ACCEPT,
  HEARTBEAT,
  LEARNED,
  M_AUX,
  M_KIND,
  M_SEQUENCE,
  M_SLOT,
  M_TO,
  M_VALUE_CRC,
  M_VALUE_LENGTH,
  PREPARE,
  VOTE_VALUE,
} from '../../../../src/paxos/message.ts';
import { ACTION_FIELDS } from '../../../../src/paxos/outbox.ts';
import { type Applied, FrameSender } from '../../../../src/replica/group/frame-sender.ts';
import { SlotIndex } from '../../../../src/replica/group/slot-index.ts';
import { stateOf } from '../../../support/core.ts';
import { DriverKit, FrameRecorder, GROUP } from '../../../support/driver-kit.ts';
import { portableBulk } from '../../../support/in-thread-cluster.ts';
import { appendVote, open } from '../../../support/log-fixture.ts';
import { TestMedium } from '../../../support/test-device.ts';
import { withOldRecords } from '../../storage/wal/old-records.ts';

const VALUE = Buffer.from('the value');
const CRC = crc32c(VALUE, 0, VALUE.length, 0);
const DURABLE = 10;

/** Member 1 of three, whose log holds VALUE for slot 4. */
function make() {
  const transport = new FrameRecorder();
  const { log } = open(new TestMedium());
  const index = new SlotIndex();
  index.set(4, appendVote(log, 4, VALUE));
  const { replica } = new DriverKit(0, 3).driver;
  const history = { trailerBytes: () => 0, stamp: () => {} };
  const applied = {
    replica,
    history,
    lastService: { onSend: () => {} },
    stalledTime: { precedes: () => false },
    appliedWatermark: 9,
    applier: { knowsDigestAt: () => false, digest: -5 },
  } as unknown as Applied;
  const sender = new FrameSender(GROUP, transport, portableBulk, index, applied);
  sender.attachLog(log);
  const send = (kind: number, fields: Record<number, number> = {}): void => {
    const words = new Float64Array(ACTION_FIELDS);
    words[M_KIND] = kind;
    words[M_TO] = 0b101;
    words[M_SLOT] = 4;
    words[M_AUX] = 77;
    for (const [field, value] of Object.entries(fields)) words[Number(field)] = value;
    sender.transmit(words, 0, DURABLE);
  };
  return { transport, sender, send, index, replica };
}

const test = suite('replica/group/frame-sender');

test('a message goes to each of its members', () => {
  const { transport, send } = make();
  send(PREPARE);
  assert.equal(
    transport.take().map(({ to, kind, slot, aux, bulk }) => [to, kind, slot, aux, bulk]),
    [0, 2].map((to) => [to, 'PREPARE', 4, 77, false]),
  );
});

test('a send that depends on a non-durable sequence is rejected (D1)', () => {
  const { transport, send } = make();
  send(PREPARE, { [M_SEQUENCE]: DURABLE });
  assert.is(transport.take().length, 2);
  assert.throws(() => send(PREPARE, { [M_SEQUENCE]: DURABLE + 1 }), /D1/);
  assert.equal(transport.take(), []);
});

test('a value is read from the record of its slot, and sent on the bulk stream', () => {
  const { transport, send } = make();
  send(ACCEPT, { [M_VALUE_LENGTH]: VALUE.length, [M_VALUE_CRC]: CRC });
  for (const { value, bulk } of transport.take()) assert.equal([value, bulk], ['the value', true]);
});

test('a value that was replaced by another is not sent', () => {
  const { transport, send } = make();
  send(VOTE_VALUE, { [M_VALUE_LENGTH]: VALUE.length, [M_VALUE_CRC]: CRC ^ 1 });
  send(VOTE_VALUE, { [M_VALUE_LENGTH]: VALUE.length - 1, [M_VALUE_CRC]: CRC });
  assert.equal(transport.take(), []);
});

test('a chosen value below the window is known by its record alone', () => {
  const { transport, send } = make();
  send(LEARNED, { [M_VALUE_LENGTH]: -1 });
  assert.equal(
    transport.take().map(({ value }) => value),
    ['the value', 'the value'],
  );
});

test('a fetched value that is only on the disk is sent once it has been read, unless it is truncated first', () => {
  const { transport, sender, send, index, replica } = make();
  const { log, device, positions } = withOldRecords([8, 8]);
  sender.attachLog(log);
  for (const slot of [0, 1]) {
    index.set(slot, positions[slot]);
    send(LEARNED, { [M_SLOT]: slot, [M_TO]: 1, [M_VALUE_LENGTH]: -1 });
  }
  assert.equal([sender.sendLoaded(), transport.take()], [0, []]);
  stateOf(replica).truncationPoint = 1;
  while (log.readAhead() === 0) sender.sendLoaded();
  sender.sendLoaded();
  assert.equal(
    transport.take().map(({ slot, value }) => [slot, value.slice(0, 7)]),
    [[1, 'value 1']],
  );
  assert.is(device.blockingReads, 0);
});

test('a no-op has no record and no bytes; a value without record is an error', () => {
  const { transport, send } = make();
  send(ACCEPT, { [M_SLOT]: 5 });
  assert.equal(
    transport.take().map(({ slot, value }) => [slot, value]),
    [
      [5, ''],
      [5, ''],
    ],
  );
  assert.throws(() => send(ACCEPT, { [M_SLOT]: 5, [M_VALUE_LENGTH]: 8 }), /must be in the log/);
});

test('heartbeats carry the applied watermark of this replica', () => {
  const { transport, send } = make();
  send(HEARTBEAT);
  assert.equal(
    transport.take().map(({ slot }) => slot),
    [9, 9],
  );
});

test('members with a full ring are skipped and counted', () => {
  const { transport, sender, send } = make();
  transport.full.add(0);
  send(PREPARE);
  assert.equal(
    transport.take().map(({ to }) => to),
    [2],
  );
  assert.is(sender.unsent, 1);
});

// An action of the outbox as a log record.

test.run();
