/** Gathering commands for one call of the machine, and the layout of its replies. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { CommandBatch, Replies, StateMachine } from '../../../src/api/state-machine.ts';
import { BATCH_COMMANDS_MAX, REPLY_BYTES_MAX } from '../../../src/base/limits.ts';
import { GatheredCommands, mixReply, ReplyRun } from '../../../src/machine/command-batch.ts';
import { Applier, MachineFailure } from '../../../src/replica/apply/applier.ts';
import { SessionTable } from '../../../src/replica/apply/session-table.ts';
import { BATCH_HEADER_BYTES, REPLY_HEADER_BYTES, REPLY_OK, REPLY_TOO_LARGE } from '../../../src/rings/layout.ts';
import { BatchWriter } from '../../support/batch-writer.ts';
import { hosted } from '../../support/hosted.ts';

const test = suite('machine/command-batch');

const SESSION = 1 << 12;

function gather(value: BatchWriter, number: number): { batch: GatheredCommands; taken: number } {
  const batch = new GatheredCommands();
  batch.words = value.words;
  const from = value.offset + BATCH_HEADER_BYTES;
  return { batch, taken: batch.gather(from, value.offset + value.length, 3, number) - from };
}

test('a run of commands ends at another session, an out-of-order number, another record type or a full batch', () => {
  const one = new Uint8Array(8);
  const value = (): BatchWriter => new BatchWriter().begin(0).command(SESSION, 5, one).command(SESSION, 6, one);
  const counts = [
    value(),
    value().command(SESSION + 1, 7, one),
    value().command(SESSION, 8, one),
    value().padding(8).command(SESSION, 7, one),
  ].map((written) => gather(written, 5).batch.count);
  assert.equal(counts, [2, 2, 2, 2]);
  assert.equal([gather(value(), 4).taken, gather(value(), 5).taken], [0, 48]);
  const many = new BatchWriter().begin(0);
  for (let number = 1; number <= BATCH_COMMANDS_MAX + 5; number++) many.command(SESSION, number, one);
  const { batch, taken } = gather(many, 1);
  assert.ok(batch.isFull);
  assert.is(taken, 24 * BATCH_COMMANDS_MAX);
  assert.equal([batch.sessions[63], batch.numbers[63], batch.lengths[63], batch.places[63]], [SESSION, 64, 8, 3]);
});

test('replies are stored consecutively, and one with an invalid length is marked as too large', () => {
  const run = new ReplyRun();
  run.words[run.offset >> 2] = 7;
  run.end(4);
  assert.is(run.offset, REPLY_HEADER_BYTES + 16);
  for (const length of [REPLY_BYTES_MAX + 1, -1, 2.5, Number.NaN]) run.end(length);
  assert.equal(Array.from(run.words.subarray(0, 6)), [12, REPLY_OK, 7, 0, 8, REPLY_TOO_LARGE]);
  run.clear();
  assert.equal([run.count, run.offset], [0, REPLY_HEADER_BYTES]);
});

test('every reply in a batch can have the maximum size', () => {
  const run = new ReplyRun();
  for (let i = 0; i < BATCH_COMMANDS_MAX; i++) run.end(REPLY_BYTES_MAX);
  assert.ok(run.offset - REPLY_HEADER_BYTES <= run.bytes.length);
  assert.throws(() => run.end(0), /more than BATCH_COMMANDS_MAX replies/);
});

test('a digest depends on every byte, the length and the seed', () => {
  const words = Int32Array.of(0x01020304, 0x05060708);
  const digests = [5, 6, 7, 8].map((length) => mixReply(9, words, 0, length, 1));
  digests.push(mixReply(9, words, 0, 8, 2), mixReply(8, words, 0, 8, 1), mixReply(9, words, 1, 4, 1));
  assert.is(new Set(digests).size, digests.length);
});

test('applyBatch fails like apply if it throws or completes too few replies', () => {
  const failing: ((batch: CommandBatch, replies: Replies) => void)[] = [
    () => {},
    () => {
      throw new Error('broken');
    },
  ];
  for (const applyBatch of failing) {
    const machine: StateMachine = {
      apply: () => {},
      applyBatch,
      query: () => {},
      snapshot: () => [],
      restore: () => {},
    };
    const sessions = new SessionTable();
    const applier = new Applier(hosted(machine), sessions);
    const opening = new BatchWriter().begin(0).openSession(1, 0);
    applier.applyValue(opening.bytes, opening.words, opening.offset, opening.length, 0);
    const value = new BatchWriter().begin(0).command(sessions.findByNonce(1, 0), 1, new Uint8Array(8));
    assert.throws(
      () => applier.applyValue(value.bytes, value.words, value.offset, value.length, 1),
      (error: unknown) => error instanceof MachineFailure && /broken|once per command/.test(String(error.cause)),
    );
  }
});

test.run();
