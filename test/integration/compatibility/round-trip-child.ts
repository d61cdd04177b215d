/** One process of round-trip-main.ts. It prints any warning about damage, which a repair by the peers would hide. */
import { equal } from 'node:assert';
import { writeSync } from 'node:fs';
import { join } from 'node:path';
import type * as Synod from '../../../src/index.ts';
import type { UntypedMachine } from '../../support/machine-modules.ts';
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
for (const lot of LOTS) await kv(handle).put(`${lot}/${number}`, `${number}`);
for (let shard = 0; shard < shards; shard++) await handle.snapshot(shard);
if (ending === 'kill') for (let count = 0; count < LARGE_VALUES; count++) await putLarge();
for (const lot of LOTS) await handle.propose(lot, number + 1);
writeSync(1, 'written\n');
if (ending === 'kill') {
  await Promise.race(Array.from({ length: 8 }, putLarge));
  process.kill(process.pid, 'SIGKILL');
}
await Promise.all(handles.map((one) => one.close()));
