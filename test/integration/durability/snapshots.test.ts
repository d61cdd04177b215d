/** Tests snapshots, log truncation, restarting from a snapshot, and catching up from a peer's snapshot. */
import { existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { SnapshotStatus } from '../../../src/api/status/status.ts';
import { LOG_SEGMENT_BYTES } from '../../../src/base/limits.ts';
import { type Cluster, type ClusterOptions, kv, openCluster } from '../../../src/index.ts';
import { effort } from '../../support/effort.ts';
import { until } from '../../support/until.ts';

const SEGMENTS = 6;
const VALUE = new Uint8Array(60_000).fill(7);
const KEYS = 40;
const REPLICAS = effort([0], [0, 1, 2]);

const test = suite('snapshots');
/** These tests write hundreds of megabytes, so they run only in the long run. The simulator covers the same cases. */
const more = effort(test.skip, test);
let root = '';
let warnings: string[] = [];

test.before.each(() => {
  root = mkdtempSync(join(tmpdir(), 'synod-snapshots-'));
  warnings = [];
});

test.after.each(() => {
  rmSync(root, { recursive: true, force: true });
});

const options = (): ClusterOptions => ({
  directory: join(root, 'data'),
  replicas: REPLICAS.length,
  shards: 2,
  snapshotLogBytes: LOG_SEGMENT_BYTES,
  logger: {
    debug: () => {},
    info: () => {},
    warn: (_fields: unknown, text?: string) => void warnings.push(String(text)),
    error: () => {},
  },
});
/** Lists a replica's files, except for those that only hold space for later segments. */
const filesOf = (replica: number, folder: string): string[] =>
  readdirSync(join(root, 'data', `replica-${replica}`, folder)).filter((name) => !/^(spare-|reserve)/.test(name));

/** Writes enough to fill the segments, using only a few keys. */
async function fill(cluster: Cluster, round: number): Promise<void> {
  const count = Math.ceil((SEGMENTS * LOG_SEGMENT_BYTES) / VALUE.length);
  for (let from = 0; from < count; from += 50) {
    await Promise.all(
      Array.from({ length: 50 }, (_, i) => {
        const value = VALUE.slice();
        value[0] = round;
        return cluster.propose(`key-${(from + i) % KEYS}`, kv.put(`key-${(from + i) % KEYS}`, value));
      }),
    );
  }
}

async function expectRound(cluster: Cluster, round: number): Promise<void> {
  for (let i = 0; i < KEYS; i++) {
    const { value } = kv.decodeReply(await cluster.read(`key-${i}`, kv.get(`key-${i}`)));
    assert.is(value?.length, VALUE.length);
    assert.is(value?.[0], round);
  }
}

/** Waits until all replicas vote and have applied the same slots. */
async function whole(cluster: Cluster): Promise<void> {
  await until(async () => {
    await cluster.read('key-0', kv.get('key-0'));
    return cluster.status().shards.every(({ replicas }) =>
      replicas.every(({ role, appliedWatermark, digest }) => {
        const isSame = appliedWatermark === replicas[0]?.appliedWatermark && digest === replicas[0]?.digest;
        return role !== 'rejoining' && isSame;
      }),
    );
  });
}

test('the log is truncated after snapshots, and a restart resumes from them', async () => {
  const first = await openCluster(options());
  await fill(first, 1);
  await whole(first);
  // Truncation waits for two snapshots of both shards and for lagging replicas, so keep writing until it happens.
  const value = VALUE.slice();
  value[0] = 1;
  while (REPLICAS.some((replica) => filesOf(replica, 'log-0').length >= SEGMENTS))
    await first.propose('key-0', kv.put('key-0', value));
  await whole(first);
  for (const { replicas } of first.status().shards)
    for (const { snapshot } of replicas) {
      assert.ok(snapshot.taken >= 2 && snapshot.watermark > 0 && snapshot.bytes > 0 && snapshot.ageMs >= 0);
      assert.equal([snapshot.failures, snapshot.error], [0, undefined]);
      assert.ok(snapshot.diskBytes >= 2 * snapshot.bytes - KEYS * VALUE.length);
    }
  for (const { logKeptBytes, logBytes } of first.status().workers) assert.ok(logKeptBytes < logBytes);
  await first.close();
  for (const replica of REPLICAS) {
    assert.ok(filesOf(replica, 'snapshots/group-0').length > 0);
    assert.ok(filesOf(replica, 'snapshots/group-0').length <= 3);
  }
  const second = await openCluster(options());
  await whole(second);
  await expectRound(second, 1);
  await second.close();
  assert.equal(warnings, []);
});

test('a snapshot is taken on request', async () => {
  const cluster = await openCluster({ ...options(), snapshotLogBytes: 0 });
  for (let i = 0; i < KEYS; i++) await cluster.propose(`key-${i}`, kv.put(`key-${i}`, VALUE));
  const folders = [0, 1].flatMap((shard) => REPLICAS.map((replica) => [replica, `snapshots/group-${shard}`] as const));
  const isThere = ([replica, folder]: readonly [number, string]): boolean =>
    existsSync(join(root, 'data', `replica-${replica}`, folder)) &&
    filesOf(replica, folder).some((name) => name.endsWith('.snapshot'));
  for (const shard of [0, 1]) cluster.snapshot(shard);
  for (let i = 0; !folders.every(isThere); i++) await cluster.read(`key-${i % KEYS}`, kv.get(`key-${i % KEYS}`));
  assert.throws(() => cluster.snapshot(9), /no replica/);
  await cluster.close();
});

test('a failed snapshot is logged and counted, commands continue, and the next snapshot can succeed', async () => {
  const cluster = await openCluster({ ...options(), shards: 1, snapshotLogBytes: 0 });
  const snapshotOf = () => cluster.status().shards[0]?.replicas[0]?.snapshot as SnapshotStatus;
  const inTheWay = join(root, 'data', 'replica-0', 'snapshots');
  rmSync(inTheWay, { recursive: true, force: true });
  writeFileSync(inTheWay, '');
  await cluster.propose('key-0', kv.put('key-0', VALUE));
  cluster.snapshot(0);
  for (let i = 0; snapshotOf().failures === 0 || !snapshotOf().error; i++)
    await cluster.propose('key-0', kv.put('key-0', `${i}`));
  assert.match(snapshotOf().error ?? '', /ENOTDIR|EEXIST|cannot be read/);
  const warning = () => warnings.find((text) => text.includes('A snapshot of shard 0 failed'));
  await until(() => warning() !== undefined);
  assert.match(warning() ?? '', 'The log is kept, and the snapshot will be retried');
  rmSync(inTheWay);
  cluster.snapshot(0);
  while (snapshotOf().taken === 0) await cluster.propose('key-0', kv.put('key-0', 'x'));
  await until(() => snapshotOf().error === undefined);
  await cluster.close();
});

more('a replica that lost its data after the log was truncated recovers from a snapshot of a peer', async () => {
  const first = await openCluster(options());
  await fill(first, 1);
  await first.close();
  rmSync(join(root, 'data', 'replica-1'), { recursive: true });
  const second = await openCluster({ ...options(), lostReplicas: 'rejoin' });
  await fill(second, 2);
  await whole(second);
  await expectRound(second, 2);
  await second.close();
  const third = await openCluster(options());
  await whole(third);
  await expectRound(third, 2);
  await third.close();
});

/** A counter that throws on a 5-byte command, unless it has been fixed. */
const machineText = (isFixed: boolean): string => `export function createMachine() {
  let count = 0;
  const tell = (reply) => { reply.words[reply.offset >> 2] = count; reply.length = 4; };
  return {
    apply(command, reply) { if (command.length === 5 && !${isFixed}) throw new Error('five'); count += 1; tell(reply); },
    query(query, reply) { tell(reply); },
    snapshot: () => [new Uint8Array(Int32Array.of(count).buffer)],
    restore(chunks) { for (const chunk of chunks) count = new Int32Array(chunk.slice().buffer)[0]; },
  };
}`;

more(
  'a shard whose machine throws does not block log truncation, and recovers fully once the machine is fixed',
  async () => {
    const machine = join(root, 'machine.mjs');
    writeFileSync(machine, machineText(false));
    const first = await openCluster({ ...options(), workers: 1, machine, snapshotsKept: 1 });
    const keyOf = (shard: number): string => {
      for (let i = 0; ; i++) if (first.shardOf(`key-${i}`) === shard) return `key-${i}`;
    };
    const [stopped, other] = [keyOf(0), keyOf(1)];
    for (let i = 0; i < KEYS; i++) await first.propose(stopped, VALUE);
    const error = await first.propose(stopped, new Uint8Array(5)).catch((thrown: unknown) => thrown);
    assert.is((error as { code: string }).code, 'ERR_SYNOD_MACHINE_FAILED');
    const begins = REPLICAS.map((replica) => filesOf(replica, 'log-0').sort()[0] as string);
    const isKept = (name: string, replica: number): boolean => filesOf(replica, 'log-0').includes(name);
    let written = 0;
    for (; begins.some(isKept); written += 50) {
      assert.ok(written * VALUE.length < 3 * SEGMENTS * LOG_SEGMENT_BYTES, 'the log is given back');
      await Promise.all(Array.from({ length: 50 }, () => first.propose(other, VALUE)));
    }
    await first.close();
    writeFileSync(machine, machineText(true));
    const second = await openCluster({ ...options(), workers: 1, machine, snapshotsKept: 1 });
    const countOf = async (name: string): Promise<number> =>
      new Int32Array((await second.read(name, new Uint8Array(1))).slice().buffer)[0] as number;
    assert.equal([await countOf(stopped), await countOf(other)], [KEYS + 1, written]);
    await second.propose(stopped, VALUE);
    assert.is(await countOf(stopped), KEYS + 2);
    await second.close();
  },
);

test.run();
