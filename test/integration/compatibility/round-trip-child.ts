/** One process of round-trip-main.ts. It prints any warning about damage, which a repair by the peers would hide. */
import { equal, ok } from 'node:assert';
import { existsSync, readdirSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import type * as Synod from '../../../src/index.ts';
import type { UntypedMachine } from '../../support/machine-modules.ts';
import { until } from '../../support/until.ts';
import { LOTS, writeAuctions } from './stored-refusals.ts';

export interface Visit {
  /** The URL of the release's API. */
  entry: string;
  folder: string;
  kind: 'cluster' | 'nodes';
  /** One for each replica. */
  ports: number[];
  shards: number;
  /** The number of earlier visits. */
  number: number;
  ending: 'close' | 'kill';
}

/** So many values of this size fill more than a segment. */
const [LARGE_VALUES, LARGE_BYTES] = [40, 500_000];
const TRUNCATION_ROUNDS_MAX = 500;

const { entry, folder, kind, ports, shards, number, ending } = JSON.parse(process.argv[2]) as Visit;
const { kv, openCluster, openNode } = (await import(entry)) as typeof Synod;

function warn(_fields: object, text: string): void {
  if (/damaged|is a copy|old copy|older than|rolled back|no snapshot/.test(text)) writeSync(1, `${text}\n`);
}

const logger = { debug: () => {}, info: () => {}, warn, error: warn };
const options = {
  machine: writeAuctions(folder, entry),
  shards,
  workers: 1,
  reshard: true,
  timeoutMs: 120_000,
  spinUs: 0,
  logger,
};
const members = ports.map((port, index) => ({ id: index + 1, host: '127.0.0.1', port }));
const handles =
  kind === 'cluster'
    ? [await openCluster<UntypedMachine>({ ...options, replicas: ports.length, directory: join(folder, 'data') })]
    : await Promise.all(
        members.map(({ id }) =>
          openNode<UntypedMachine>({
            ...options,
            id,
            members,
            bootstrap: number === 0,
            directory: join(folder, `${id}`),
          }),
        ),
      );

for (const handle of handles) {
  for (const lot of LOTS) {
    equal(await handle.read(lot, null), number);
    for (let visit = 0; visit < number; visit++) equal((await kv(handle).get(`${lot}/${visit}`))?.value, `${visit}`);
  }
}

const [handle] = handles;
const putLarge = (): Promise<number> => kv(handle).put('large', 'x'.repeat(LARGE_BYTES));
const logs = ports.map((_, index) =>
  join(folder, kind === 'cluster' ? `data/replica-${index}` : `${index + 1}`, 'log-0'),
);
const oldestIn = (log: string): string =>
  readdirSync(log)
    .filter((name) => name.endsWith('.seg'))
    .sort()[0];

/** Fills a segment, and takes snapshots until every replica has removed its oldest one. */
async function truncateLogs(): Promise<void> {
  const before = logs.map(oldestIn);
  for (let count = 0; count < LARGE_VALUES; count++) await putLarge();
  for (let round = 0; logs.some((log, index) => oldestIn(log) === before[index]); round++) {
    ok(round < TRUNCATION_ROUNDS_MAX, 'the logs were not truncated');
    await takeSnapshots();
  }
}

function newestSnapshotBeside(log: string, shard: number): string | undefined {
  const snapshots = join(log, '..', 'snapshots', `group-${shard}`);
  const names = existsSync(snapshots) ? readdirSync(snapshots) : [];
  return names
    .filter((name) => name.endsWith('.snapshot'))
    .sort()
    .at(-1);
}

/** A shard takes a new snapshot only after a write. Replicas take turns, so a flood of requests could starve one. */
async function takeSnapshots(): Promise<void> {
  for (let shard = 0, key = 0; shard < shards; key++) {
    if (handle.shardOf(`${key}`) !== shard) continue;
    const before = logs.map((log) => newestSnapshotBeside(log, shard));
    await kv(handle).put(`${key}`, '');
    await until(async () => {
      for (const one of handles) await one.snapshot(shard);
      return logs.every((log, index) => newestSnapshotBeside(log, shard) !== before[index]);
    });
    shard += 1;
  }
}

for (const lot of LOTS) await kv(handle).put(`${lot}/${number}`, `${number}`);
await takeSnapshots();
if (ending === 'kill') await truncateLogs();
// Only the log has these writes.
for (const lot of LOTS) await handle.propose(lot, number + 1);
writeSync(1, 'written\n');
if (ending === 'kill') {
  await Promise.race(Array.from({ length: 8 }, putLarge));
  process.kill(process.pid, 'SIGKILL');
}
await Promise.all(handles.map((one) => one.close()));
