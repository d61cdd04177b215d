/** Tests the audit machine: its counts, its digests, numbers out of order, and the kv machine that it wraps. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { GatheredCommands, ReplyRun } from '../../../../src/machine/command-batch.ts';
import { AUDIT_HEADER_BYTES, AuditMachine, createMachine } from '../../../../src/machine/kv/audit.ts';
import { decodeReport, mixDigest, reportQuery } from '../../../../src/machine/kv/audit-report.ts';
import { kv } from '../../../../src/wire/kv/single-key.ts';
import { MachineCalls } from '../../../support/machine-calls.ts';
import { runSteps } from '../../../support/run-steps.ts';

function command(client: number, number: number, inner: Uint8Array): Uint8Array {
  const bytes = new Uint8Array((AUDIT_HEADER_BYTES + inner.length + 3) & ~3);
  new Int32Array(bytes.buffer).set([client, 0, number, 0]);
  bytes.set(inner, AUDIT_HEADER_BYTES);
  return bytes;
}

const digestOf = (commands: Uint8Array[]): number =>
  commands.reduce((digest, bytes) => mixDigest(digest, new Int32Array(bytes.buffer), 0, bytes.length), 0);

const test = suite('machine/kv/audit');

test("the audit keeps each client's count, last number and digest", () => {
  const calls = new MachineCalls(new AuditMachine());
  const mine = [command(7, 1, kv.put('a', 'x')), command(7, 2, kv.put('a', 'y'))];
  const others = [command(9, 1, kv.put('b', 'z'))];
  for (const bytes of [mine[0], others[0], mine[1]]) calls.apply(bytes as Uint8Array);
  assert.equal(decodeReport(calls.query(reportQuery())), {
    outOfOrder: 0,
    clients: [
      { client: 7, count: 2, lastNumber: 2, digest: digestOf(mine) },
      { client: 9, count: 1, lastNumber: 1, digest: digestOf(others) },
    ],
  });
});

test('a number that is skipped or applied twice counts as out of order', () => {
  for (const numbers of [[1, 3], [1, 1], [2]]) {
    const calls = new MachineCalls(new AuditMachine());
    for (const number of numbers) calls.apply(command(1, number, kv.put('a', 'x')));
    assert.is(decodeReport(calls.query(reportQuery())).outOfOrder, 1);
  }
});

test('commands and queries reach the kv machine', () => {
  const calls = new MachineCalls(new AuditMachine());
  assert.is(kv.decodeReply(calls.apply(command(1, 1, kv.put('a', 'x')))).revision, 1);
  assert.is(kv.decodeReply(calls.query(kv.get('a'))).status, 'ok');
});

test('a restored snapshot gives the same report and replies', () => {
  const machine = new AuditMachine();
  const calls = new MachineCalls(machine);
  for (let n = 1; n <= 100; n++) calls.apply(command(n % 3, Math.ceil(n / 3), kv.put(`k${n}`, 'x')));
  const copy = createMachine({ groupId: 0, replicaIndex: 0 });
  runSteps(copy.restore(machine.snapshot()));
  const copied = new MachineCalls(copy);
  assert.equal(copied.query(reportQuery()), calls.query(reportQuery()));
  assert.equal(copied.query(kv.get('k50')), calls.query(kv.get('k50')));
});

test('a batch equals single commands', () => {
  const commands = [
    command(1, 1, kv.put('a', 'x')),
    new Uint8Array(12),
    command(2, 1, new Uint8Array()),
    command(1, 3, kv.put('b', 'y')),
    command(2, 2, kv.get('a')),
  ];
  const batch = new GatheredCommands();
  batch.bytes = new Uint8Array(64 * commands.length);
  batch.words = new Int32Array(batch.bytes.buffer);
  batch.count = commands.length;
  for (const [i, bytes] of commands.entries()) {
    batch.bytes.set(bytes, 64 * i);
    batch.offsets[i] = 64 * i;
    batch.lengths[i] = bytes.length;
  }
  const batched = new AuditMachine();
  const replies = new ReplyRun();
  batched.applyBatch?.(batch, replies);

  const expected = new ReplyRun();
  const single = new MachineCalls(new AuditMachine());
  for (const bytes of commands) {
    const reply = single.apply(bytes);
    expected.bytes.set(reply, expected.offset);
    expected.end(reply.length);
  }
  assert.is(replies.count, commands.length);
  assert.is(batched.store?.storeKeys(), 2);
  assert.equal(replies.bytes.slice(0, replies.offset), expected.bytes.slice(0, expected.offset));
  const report = single.query(reportQuery());
  assert.is(decodeReport(report).outOfOrder, 1);
  assert.equal(new MachineCalls(batched).query(reportQuery()), report);

  const restored = new AuditMachine();
  runSteps(restored.restore(batched.snapshot()));
  assert.equal(new MachineCalls(restored).query(reportQuery()), report);
  assert.equal(new MachineCalls(restored).query(kv.get('b')), single.query(kv.get('b')));
});

test.run();
