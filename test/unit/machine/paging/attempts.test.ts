/** Commands that wait for the disk are discarded and repeated. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LATEST_LEVEL, RULES_14, rulesOf } from '../../../../src/base/rules.ts';
import { combineMachines, defineMachine } from '../../../../src/index.ts';
import type { StoreState } from '../../../../src/machine/definition/store-state.ts';
import { SWEPT_PER_STEP } from '../../../../src/machine/kv/dropped-partitions.ts';
import { ScratchFailure } from '../../../../src/machine/paging/run-file.ts';
import { item } from '../../../../src/wire/kv/encode.ts';
import { encodeOperation } from '../../../../src/wire/kv/message-commands.ts';
import { OP_DROP } from '../../../../src/wire/kv/partition-format.ts';
import { encodeRequest, REQUEST_REPLY_HEADER_BYTES } from '../../../../src/wire/kv/request.ts';
import { RequestNumbers } from '../../../../src/wire/kv/request-numbers.ts';
import { ENTRY_VALUE } from '../../../../src/wire/kv/restore-format.ts';
import { KV_OK } from '../../../../src/wire/kv/single-key.ts';
import { AppliedMachine } from '../../../support/applied-machine.ts';
import { RestoringShards, withDisk } from '../../../support/restoring-shards.ts';
import { slowDisk } from '../../../support/test-pager.ts';

const test = suite('machine/paging/attempts');
const KEY = '{a}k';
const VALUES = 40;

/** Adds 1 to each value, and returns their earlier sum. It swallows every error. */
function raise(state: StoreState): number {
  let sum = 0;
  for (let n = 0; n < VALUES; n++) {
    try {
      const value = state.get<number>(`v${n}`) ?? 0;
      state.put(`v${n}`, value + 1);
      sum += value;
    } catch {}
  }
  return sum;
}

const careless = defineMachine({ state: 'store', apply: raise, query: () => null });
const machine = combineMachines({ name: 'sums', version: 1, transactions: 'partitioned', kinds: { '': careless } });

/** Each value has a run of its own. Records leave at every pause, unless they are held. */
function open(waitMs: number) {
  const [slice, pager] = slowDisk({ runBytes: 4, waitMs });
  const shard = new AppliedMachine(machine as never, {}, { kind: 'partitioned' }, slice, pager);
  const pauses: number[] = [];
  shard.raiseRules(rulesOf(LATEST_LEVEL, true));
  const fill = (): void => {
    shard.propose(KEY, 0);
    pager.drain();
    let { readMs } = pager.file;
    shard.onPause = () => {
      pauses.push(pager.file.readMs - readMs);
      assert.ok(pauses.length <= 2 * VALUES, 'the command gets no further');
      pager.drain();
      readMs = pager.file.readMs;
    };
  };
  return { shard, pager, pauses, fill };
}

test('a command is repeated until it has its records, although its handler catches the interruption', () => {
  const { shard, pager, pauses, fill } = open(3);
  fill();
  assert.is(shard.propose(KEY, 0), VALUES);
  assert.ok(pauses.length >= VALUES / 10 && Math.max(...pauses) <= 10, `${pauses}`);
  assert.is(shard.propose(KEY, 0), 2 * VALUES);
  pager.drain();
  assert.ok(shard.machine.store?.storeColdBytes?.(), 'the hold has ended');
});

test('a repeated request is no late copy of itself', () => {
  const { shard, pauses, fill } = open(0);
  shard.apply(encodeOperation(OP_DROP, [], Buffer.from('{a}')));
  fill();
  const command = shard.protocol.encodeCommand(KEY, 0);
  const request = encodeRequest(new Uint8Array(16), new Uint8Array(8), 60_000, command).slice();
  new RequestNumbers().stamp(request);
  const [reply] = shard.apply(request);
  assert.ok(pauses.length > 0);
  assert.is(reply[0], KV_OK);
  assert.is(shard.protocol.decodeReply(reply.subarray(REQUEST_REPLY_HEADER_BYTES)), VALUES);
});

test('a repeated command of the store completes a restore only once', () => {
  const keyOf = (n: number): Uint8Array => Buffer.from(`{a}{k}v${n}`);
  const entries = Array.from({ length: 2 * SWEPT_PER_STEP + 99 }, (_, n) => {
    return { kind: ENTRY_VALUE, timeMs: 0, key: keyOf(n), value: Buffer.from('1') };
  });
  const revisions = [undefined, slowDisk()].map((disk) => {
    const cluster = withDisk(disk ?? [], () => new RestoringShards(machine as never, 1));
    cluster.of(KEY).onPause = () => disk?.[1].drain();
    cluster.restore('{a}', entries);
    cluster.write(KEY, ...[1, 2, 3].map((n) => item.get(keyOf(n))));
    return cluster.of(KEY).revision;
  });
  assert.is(revisions[1], revisions[0]);
});

test('a step of a drop loads a bounded size of large values, except under earlier rules', () => {
  const [count, value] = [60, new Uint8Array(400_000)];
  const readsOfFirstStep = (rules: number): number => {
    const disk = slowDisk();
    const cluster = withDisk(disk, () => new RestoringShards(machine as never, 1, rules));
    for (let n = 0; n < count; n++) cluster.write(KEY, item.put(Buffer.from(`{a}{k}v${n}`), value));
    disk[1].drain();
    const { reads } = disk[1].file;
    cluster.of(KEY).apply(encodeOperation(OP_DROP, [], Buffer.from('{a}')));
    const firstReads = disk[1].file.reads - reads;
    cluster.settle();
    assert.is(cluster.records(Buffer.from('{a}')).length, 0);
    return firstReads;
  };
  assert.ok(readsOfFirstStep(LATEST_LEVEL) < 0.75 * count);
  assert.ok(readsOfFirstStep(RULES_14) >= count);
});

test('a snapshot pauses for the disk, and has the same chunks although the state changes meanwhile', () => {
  const { shard, pager, fill } = open(3);
  fill();
  const expected = Array.from(Iterator.from(shard.applier.image()), (chunk) => chunk.slice());
  const [image, chunks] = [shard.applier.image(), [] as Uint8Array[]];
  let pauses = 0;
  for (;;) {
    const next = shard.applier.paged?.nextChunk(image);
    if (next?.done === true) break;
    if (next !== undefined) chunks.push(next.value.slice());
    else if (++pauses === 3) shard.propose(KEY, 0);
    pager.drain();
  }
  assert.ok(pauses > 3);
  assert.equal(chunks, expected);
});

test('a failed read ends the slot, although the handler catches it', () => {
  const { shard, pager, fill } = open(Infinity);
  fill();
  pager.scratch.fault = 'read';
  assert.throws(
    () => shard.propose(KEY, 0),
    (error: unknown) => error instanceof ScratchFailure,
  );
});

test.run();
