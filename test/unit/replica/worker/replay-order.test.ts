/** A restart reads the WAL once for all of its groups, and arrives at the same state. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { finishSteps } from '../../../../src/base/steps.ts';
import type { MachineSetup, WorkerData } from '../../../../src/replica/worker/protocol.ts';
import { inLogOrder } from '../../../../src/replica/worker/replay-order.ts';
import { CACHE_BLOCK_BYTES } from '../../../../src/storage/wal/block-cache.ts';
import { FsDevice } from '../../../../src/storage/wal/fs-device.ts';
import { COUNTER_MACHINE } from '../../../support/counter-path.ts';
import { ShardedWorkers, send, takeReplies } from '../../../support/sharded-workers.ts';
import { makeHostedLog } from '../../../support/worker-data.ts';

/** The WAL is larger than the cache of blocks, and each block has several records of every shard. */
const SHARDS = 8;
const ROUNDS = 100;
const COMMAND_BYTES = 1 << 14;
const MACHINE = `export const createMachine = (_, sum = 0) => ({
  apply({ bytes, offset }, reply) {
    reply.words[reply.offset >> 2] = sum = (31 * sum + bytes[offset]) | 0;
    reply.length = 4;
  },
  query() {}, snapshot: () => [], restore() {},
});`;

const { read, readBlock } = FsDevice.prototype;
const test = suite<{ root: string; readBytes: number }>('replica/worker/replay-order');

test.before.each((context) => {
  context.root = mkdtempSync(join(tmpdir(), 'synod-replay-'));
  for (const [name, method] of Object.entries({ read, readBlock }))
    Reflect.set(FsDevice.prototype, name, function (this: FsDevice, ...args: Parameters<typeof read>) {
      context.readBytes += args[3];
      return method.apply(this, args);
    });
});

test.after.each(({ root }) => {
  Object.assign(FsDevice.prototype, { read, readBlock });
  rmSync(root, { recursive: true });
});

test('replays advance block by block, even if one has no records or one goes back', () => {
  const seen: number[] = [];
  const replayOf = (blocks: number[], id: number) => {
    function* steps(): Generator<void, number> {
      for (yield; blocks.length > 0; yield) seen.push(blocks.shift() as number);
      return id;
    }
    return { steps: steps(), nextPosition: () => (blocks[0] ?? 0) * CACHE_BLOCK_BYTES };
  };
  assert.equal(finishSteps(inLogOrder([[1, 5, 900], [], [2, 6, 3, 7]].map(replayOf))), [0, 1, 2]);
  assert.equal(seen, [1, 2, 5, 6, 3, 7, 900]);
});

const SETUPS: [string, MachineSetup | undefined][] = [
  ['a built-in machine', undefined],
  ["a user's machine", { checksReplay: true }],
  ['a machine whose replies may change', { checksReplay: true, acceptChangedReplies: true }],
];

for (const [title, machineSetup] of SETUPS)
  test(`the replay of ${title} reads each block once`, async (context) => {
    const [directory, file] = [join(context.root, 'log'), join(context.root, 'machine.mjs')];
    mkdirSync(directory);
    writeFileSync(file, MACHINE);
    const onDisk = (data: WorkerData): void => {
      data.logs[0].log = { ...makeHostedLog(0, []).log, directory, durability: 'fs' };
      data.machine = COUNTER_MACHINE;
      if (machineSetup !== undefined) Object.assign(data, { machineSetup, machine: pathToFileURL(file).href });
    };
    const stateOf = ({ workers }: ShardedWorkers): number[][] =>
      workers[0].host.groups.map(({ driver: { applier } }) => [applier.commands, applier.digest]);
    let before: number[][];
    {
      using cluster = await new ShardedWorkers().start(1, SHARDS, onDisk);
      const lanes = cluster.openLanes();
      for (let round = 0; round < ROUNDS; round++) {
        for (const lane of lanes) send(lane, new Uint8Array(COMMAND_BYTES).fill(round + lane.shard));
        cluster.settle();
        assert.ok(lanes.every((lane) => takeReplies(lane) === 1));
      }
      cluster.pass(10);
      before = stateOf(cluster);
    }
    context.readBytes = 0;
    using cluster = await new ShardedWorkers().start(1, SHARDS, onDisk);
    assert.ok(
      stateOf(cluster).every(([commands]) => commands >= ROUNDS - 1),
      'the start replays all known commits',
    );
    cluster.pass(50);
    assert.equal(stateOf(cluster), before);
    const times = context.readBytes / (SHARDS * ROUNDS * COMMAND_BYTES);
    assert.ok(times >= 1 && times < 1.5, `the log was read ${times} times`);
  });

test.run();
