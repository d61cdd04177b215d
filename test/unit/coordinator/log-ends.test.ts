/** A node notes only the times up to which a majority of the voters has shown its log to be complete. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LogEnds, type LogEndsMessage } from '../../../src/coordinator/log-ends.ts';
import { encodePeerMessage } from '../../../src/coordinator/peer-messages.ts';
import { type LogEnd, logEndsFile } from '../../../src/storage/datadir/log-ends-file.ts';
import { APP_MESSAGE_BYTES_MAX } from '../../../src/transport/link/peer-link.ts';

const test = suite('coordinator/log-ends');
const STORED = 10;
const HOUR_MS = 3_600_000;

type Reports = Record<number, [atMs: number, end: number]>;

/** Returns what node 1 stores after these reports. */
async function noted(voters: number[], reports: Reports, votesEnd = STORED, storedMs = 0): Promise<number> {
  let stored: readonly LogEnd[] = [{ atMs: storedMs, slot: 0 }];
  const ends = new LogEnds({
    ...{ id: 1, shards: 1, voters: () => voters, linked: () => [], send: () => {} },
    status: () => ({ votesEnd, stored: STORED, error: 0 }),
    file: { read: () => [...stored], write: async (all) => void (stored = all) },
  });
  ends.start();
  for (const [id, [atMs, end]] of Object.entries(reports))
    ends.onPeerMessage(Number(id), { logEnds: [end], first: 0, atMs, isLast: true });
  await ends.close();
  assert.is(stored[0].slot, stored[0].atMs === storedMs ? 0 : STORED);
  return stored[0].atMs;
}

test('a majority without further votes proves the earliest of its times', async () => {
  assert.is(await noted([1, 2, 3], { 2: [100, STORED] }), 100);
  assert.is(await noted([1, 2, 3], { 2: [100, STORED], 3: [200, 3] }), 200);
  assert.is(await noted([1, 2, 3, 4, 5], { 2: [100, STORED], 3: [200, STORED] }), 100);
  assert.is(await noted([2, 3, 4], { 2: [100, STORED], 3: [200, STORED] }), 100, 'a standby');
  assert.ok((await noted([1, 2, 3], { 2: [Date.now() + HOUR_MS, STORED] })) <= Date.now());
});

test('a report from a clock that is ahead proves nothing about the time after its arrival', async () => {
  const realNow = Date.now;
  // The second report names a slot that this node lacks.
  const reports: Reports = { 2: [HOUR_MS, STORED], 3: [200, STORED + 1] };
  const arrivals = [100, 100];
  Date.now = () => arrivals.shift() ?? 200;
  assert.is(await noted([1, 2, 3], reports).finally(() => (Date.now = realNow)), 100);
});

test('a further vote, lost votes, a standby, half of the voters and a change of members prove nothing', async () => {
  assert.is(await noted([1, 2, 3], { 2: [100, STORED + 1], 3: [100, -1] }), 0);
  for (const own of [STORED + 1, -1]) assert.is(await noted([1, 2, 3], { 2: [100, STORED] }, own), 0);
  assert.is(await noted([1, 2, 3], { 4: [100, STORED] }), 0);
  assert.is(await noted([1, 2, 3, 4], { 2: [100, STORED] }), 0);
  assert.is(await noted([], { 2: [100, STORED], 3: [100, STORED] }), 0);
});

test('an earlier time replaces only one that lies in the future', async () => {
  assert.is(await noted([1, 2], { 2: [100, STORED] }, STORED, 500), 500);
  assert.is(await noted([1, 2], { 2: [100, STORED] }, STORED, Date.now() + HOUR_MS), 100);
});

test('a closing node gets the reports of many shards at once, and stores them', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'synod-log-ends-'));
  const owner = { directory, clusterId: 2 ** 52 + 1, shards: 450 };
  const slotOf = (shard: number): number => Number.MAX_SAFE_INTEGER - shard;
  const nodes = [1, 2].map((id) => {
    const send = (to: number, message: LogEndsMessage): void => {
      assert.ok(encodePeerMessage(message).length <= APP_MESSAGE_BYTES_MAX);
      setImmediate(() => nodes[to - 1].onPeerMessage(id, message));
    };
    return new LogEnds({
      ...{ id, shards: owner.shards, voters: () => [1, 2, 3], linked: () => [3 - id], send },
      status: (shard) => ({ votesEnd: slotOf(shard), stored: slotOf(shard), error: 0 }),
      file: id === 1 ? logEndsFile(owner) : undefined,
    });
  }) as LogEnds[];
  for (const node of nodes) node.start();
  const beforeMs = Date.now();
  await nodes[0].renew(Number.POSITIVE_INFINITY);
  for (const node of nodes) await node.close();
  const read = (changes = {}): LogEnd[] => logEndsFile({ ...owner, ...changes }).read();
  assert.ok(read().every(({ atMs, slot }, shard) => atMs >= beforeMs && slot === slotOf(shard)));
  assert.is(read({ clusterId: 5 })[0].atMs, 0);
  writeFileSync(join(directory, 'ends'), readFileSync(join(directory, 'ends')).subarray(0, 4096));
  assert.is(read()[0].atMs, 0, 'a torn file');
  rmSync(directory, { recursive: true });
});

test.run();
