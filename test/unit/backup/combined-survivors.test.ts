/** A forced recovery from several directories keeps every vote that may have been acknowledged, as a new leader would. */
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { forceNewCluster } from '../../../src/backup/force-new-cluster.ts';
import { crc32c, softwareChecksum } from '../../../src/base/crc32c.ts';
import {
  M_BALLOT,
  M_COMMIT,
  M_EPOCH,
  M_KIND,
  M_SLOT,
  M_VALUE_CRC,
  M_VALUE_LENGTH,
} from '../../../src/paxos/message.ts';
import { SessionTable } from '../../../src/replica/apply/session-table.ts';
import { openSnapshotFile, snapshotFileName } from '../../../src/storage/snapshot/file-store.ts';
import { readSnapshot } from '../../../src/storage/snapshot/format.ts';
import { KIND_LEARNED, KIND_PROMISE, KIND_VOTE } from '../../../src/storage/wal/format.ts';
import { FsDevice } from '../../../src/storage/wal/fs-device.ts';
import { openWal } from '../../../src/storage/wal/open.ts';
import { FileSegmentReader } from '../../../src/storage/wal/segment-reader.ts';
import { HEADER_FIELDS } from '../../../src/storage/wal/wal.ts';
import { kv } from '../../../src/wire/kv/single-key.ts';
import { KvShard } from '../../support/backup-kit.ts';
import { BatchWriter } from '../../support/batch-writer.ts';
import { chunks } from '../../support/log-fixture.ts';

const KEYS = ['a', 'b', 'c', 'stale'];
const SESSION = new SessionTable().open(1, 2, 0);
const NODE_FILE = {
  ...{ format: 1, clusterId: 4711, memberIds: [1, 2, 3, 4, 5], shards: 1, logs: 1, incarnation: 1, boots: 1 },
  ...{ isSettled: true, isReplacement: false, isForgotten: false, peers: {} },
};
/** No server listens at port 1 of the loopback interface. */
const GONE = Object.fromEntries([1, 2, 3, 4, 5].map((id) => [id, '127.0.0.1:1']));

/** A WAL record. Slot 0 opens a session, and each later slot has one put of it. Ballot 0 means a fetched value. */
interface Entry {
  slot?: number;
  key?: string;
  ballot?: number;
  commit?: number;
  epoch?: number;
}

const OPEN: Entry = { slot: 0 };
const A: Entry = { slot: 1, key: 'a', commit: 1 };
const B: Entry = { slot: 2, key: 'b', commit: 1 };
const C: Entry = { slot: 3, key: 'c', commit: 1 };

const test = suite<{ root: string }>('backup/combined-survivors');

test.before.each((context) => {
  context.root = mkdtempSync(join(tmpdir(), 'synod-survivors-'));
});
test.after.each(({ root }) => rmSync(root, { recursive: true }));

function batchOf(slot: number, key: string | undefined): Uint8Array {
  const batch = new BatchWriter().begin(slot);
  if (key === undefined) batch.openSession(1, 2);
  else batch.command(SESSION, slot, kv.put(key, key));
  return batch.bytes.subarray(batch.offset, batch.offset + batch.length);
}

/** Creates the directory of one of five voters, with one shard. An entry without a slot is a promise. */
function survivor(root: string, nodeId: number, entries: readonly Entry[]): string {
  const directory = mkdtempSync(join(root, 'node-'));
  const file = { ...NODE_FILE, nodeId };
  writeFileSync(join(directory, 'node.json'), JSON.stringify(file));
  const folder = join(directory, 'log-0');
  mkdirSync(folder);
  const device = new FsDevice(folder, chunks(), false);
  const { log } = openWal({
    ...{ device, reader: new FileSegmentReader(folder), chunks: chunks(), checksum: softwareChecksum },
    ...{ identity: { clusterId: file.clusterId, nodeId, logNumber: 0 }, mayRejoin: false },
    ...{ visitor: () => {}, onStateLost: () => {} },
  });
  for (const { slot, key, ballot = 1, commit = 0, epoch = 1 } of entries) {
    const value = slot === undefined ? new Uint8Array(0) : batchOf(slot, key);
    log.stagedBytes.set(value, log.stage(value.length));
    const header = new Float64Array(HEADER_FIELDS);
    header[M_KIND] = slot === undefined ? KIND_PROMISE : ballot === 0 ? KIND_LEARNED : KIND_VOTE;
    header[M_EPOCH] = epoch;
    header[M_BALLOT] = ballot;
    header[M_SLOT] = slot ?? 0;
    header[M_COMMIT] = commit;
    header[M_VALUE_LENGTH] = value.length;
    header[M_VALUE_CRC] = crc32c(value, 0, value.length, 0);
    log.append(header);
  }
  log.submit(true);
  device.close();
  return directory;
}

/** Recovers from two logs, with each as the recovered node's own, and checks the keys of the new cluster. */
async function expectKeys(root: string, logs: Entry[][], expected: string[], ids = [1, 2]): Promise<void> {
  for (const order of [logs, logs.toReversed()]) {
    const [own, ...others] = order.map((entries, i) => survivor(root, ids[i], entries));
    const [{ held, missing }] = (await forceNewCluster(own, { machine: 'kv', addresses: GONE, others })).shards;
    const { clusterId } = JSON.parse(readFileSync(join(own, 'restored.json'), 'utf8'));
    const file = openSnapshotFile(join(own, 'snapshots', 'group-0', snapshotFileName(held)));
    const state = new KvShard().restore(readSnapshot(file, { clusterId, group: 0, watermark: held }, crc32c));
    file.close();
    assert.equal([KEYS.filter((key) => state.get(key) === key), missing], [expected, 0]);
  }
}

test('votes are kept although another survivor knows of more chosen slots', async ({ root }) => {
  const knowsMore = [OPEN, A, { commit: 2 }];
  await expectKeys(root, [knowsMore, [OPEN, A, B, C]], ['a', 'b', 'c']);
});

test('a gap in one log is filled from another', async ({ root }) => {
  const hasGap = [OPEN, A, C];
  await expectKeys(root, [hasGap, [OPEN, A, B]], ['a', 'b', 'c']);
});

test('a higher ballot, or a fetched value, outranks the longer log of a deposed leader', async ({ root }) => {
  const deposed = [OPEN, { ...A, key: 'stale' }, B];
  for (const ballot of [2, 0]) await expectKeys(root, [deposed, [OPEN, { ...A, ballot }]], ['a', 'b']);
});

test('the votes of an earlier epoch are void, whatever their ballot', async ({ root }) => {
  const earlier = [OPEN, { ...A, key: 'stale', ballot: 9 }, { ...B, ballot: 9 }];
  await expectKeys(root, [earlier, [OPEN, { ...A, epoch: 2 }]], ['a']);
});

test('of two copies of one node, the later one is used', async ({ root }) => {
  const later = [OPEN, A, B, { commit: 3 }];
  await expectKeys(root, [later, [OPEN, A]], ['a', 'b'], [1, 1]);
});

async function expectRefusal(directories: string[], message: RegExp): Promise<void> {
  for (const [own, ...others] of [directories, directories.toReversed()]) {
    const before = readdirSync(own);
    const error = await forceNewCluster(own, { machine: 'kv', addresses: GONE, others }).catch((cause) => cause);
    assert.equal([error.code, readdirSync(own)], ['ERR_SYNOD_DIRECTORY_MISMATCH', before]);
    assert.match(error.message, message);
  }
}

test('a survivor that has chosen another value is refused, even if its last slots agree', async ({ root }) => {
  const forked = survivor(root, 2, [OPEN, { ...A, key: 'stale' }, B, C, { commit: 4 }]);
  await expectRefusal([survivor(root, 1, [OPEN, A, B, { commit: 3 }]), forked], /histories differ.* shard 0/);
});

test('if the furthest survivor lacks its first slots, the error names the remedy and its cost', async ({ root }) => {
  const [own, furthest] = [survivor(root, 1, [OPEN, A]), survivor(root, 2, [B, { commit: 3 }])];
  const options = { machine: 'kv', addresses: GONE };
  const error = await forceNewCluster(own, { ...options, others: [furthest] }).catch((cause) => cause);
  assert.is(error.code, 'ERR_SYNOD_LOG_DAMAGED');
  assert.match(error.message, furthest);
  assert.match(error.message, 'without this directory, which loses the writes that only it holds');
  assert.is((await forceNewCluster(own, options)).shards[0].held, 2);
});

const EXCLUSION = { id: 2, incarnation: 1, decision: 7, isLifted: false, isFinal: true };
const absent = (exclusion: object): object => ({ needed: 0, awaited: [], givenUp: [], shared: [exclusion] });
const UNLISTED = { ...EXCLUSION, id: 3, known: [1, 3].map((id) => ({ id, incarnation: 0 })) };

for (const [what, holder, name, content] of [
  ['another survivor has excluded', 0, 'absent.json', absent(EXCLUSION)],
  ['joined an abandoned history', 0, 'absent.json', absent(UNLISTED)],
  ['has learned of its exclusion', 1, 'given-up.json', { by: 4 }],
] as const) {
  test(`a directory that ${what} is refused, but can be recovered alone`, async ({ root }) => {
    const directories = [1, 2].map((id) => survivor(root, id, [OPEN, A]));
    writeFileSync(join(directories[holder], name), JSON.stringify({ incarnation: 1, ...content }));
    await expectRefusal(directories, /went on without/);
    assert.is((await forceNewCluster(directories[1], { machine: 'kv', addresses: GONE })).shards[0].held, 2);
  });
}

test("the exclusion of a member's earlier directory does not refuse its present one", async ({ root }) => {
  const [own, other] = [survivor(root, 1, [OPEN, A]), survivor(root, 2, [OPEN, A, B])];
  const file = { incarnation: 1, ...absent({ ...EXCLUSION, incarnation: 9 }) };
  writeFileSync(join(own, 'absent.json'), JSON.stringify(file));
  assert.is((await forceNewCluster(own, { machine: 'kv', addresses: GONE, others: [other] })).shards[0].held, 3);
});

test.run();
