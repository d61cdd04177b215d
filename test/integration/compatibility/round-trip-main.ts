/**
 * `npm run verify -- round-trip --from PATH` takes data directories from the release that is built in PATH to this build,
 * back, and forward again. Each process checks all earlier writes, adds its own, and takes snapshots. It then closes, or
 * truncates its logs and is killed under load. `--trip kills` or `--trip resharding` runs only one of the two trips.
 * An earlier build that lacks this one's rules must be refused at each return, and this build then takes its turn.
 */
import { deepEqual, equal, match } from 'node:assert';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, extname, join, resolve } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { parseArgs } from 'node:util';
import { LATEST_LEVEL } from '../../../src/base/rules.ts';
import { freePorts } from '../../support/node-process.ts';
import { latestRulesOf } from './release-api.ts';
import type { Visit } from './round-trip-child.ts';

const { values } = parseArgs({
  options: { from: { type: 'string', default: '../synod-before' }, trip: { type: 'string' } },
});
const CHILD = fileURLToPath(new URL('./round-trip-child.js', import.meta.url));
const EARLIER = pathToFileURL(resolve(values.from, 'dist/src/index.js')).href;
const PRESENT = new URL('../../../src/index.js', import.meta.url).href;
/** The release, the shard count and the ending of each process. The last one checks the writes of the last kill. */
const KILLS = [
  [EARLIER, 2, 'kill'],
  [PRESENT, 2, 'kill'],
  [EARLIER, 2, 'kill'],
  [PRESENT, 2, 'kill'],
  [PRESENT, 2, 'close'],
] as const;
/** Each release reshards what the other has written. */
const RESHARDING = [
  [EARLIER, 2, 'close'],
  [EARLIER, 2, 'kill'],
  [PRESENT, 2, 'close'],
  [PRESENT, 3, 'kill'],
  [EARLIER, 3, 'kill'],
  [PRESENT, 3, 'close'],
  [EARLIER, 2, 'close'],
  [PRESENT, 2, 'kill'],
  [PRESENT, 2, 'close'],
] as const;

const TRIPS = Object.entries({ kills: KILLS, resharding: RESHARDING }).filter(
  ([name]) => name === (values.trip ?? name),
);
if (TRIPS.length === 0) throw new Error(`Invalid --trip: expected kills or resharding, got '${values.trip}'.`);

const canReturn = (await latestRulesOf(resolve(values.from))) >= LATEST_LEVEL;

const spawnVisit = (visit: Visit) => spawnSync(process.execPath, [CHILD, JSON.stringify(visit)], { encoding: 'utf8' });

function expectRefusal(visit: Visit): void {
  const { status, stdout, stderr } = spawnVisit(visit);
  deepEqual([status, stdout], [1, ''], stderr);
  match(stderr, /\.json has format/);
  console.log('  the earlier build is refused');
}

function runVisit(visit: Visit): void {
  const { entry, folder, ending } = visit;
  const { status, signal, stdout, stderr } = spawnVisit(visit);
  const where = `${JSON.stringify(visit)}\n${stdout}${stderr}`;
  deepEqual([status, signal], ending === 'kill' ? [null, 'SIGKILL'] : [0, null], where);
  equal(stdout, 'written\n', where);
  const files = (readdirSync(folder, { recursive: true }) as string[]).map((path) => basename(path));
  const count = (suffix: string): number => files.filter((name) => extname(name) === suffix).length;
  const oldest = Math.min(...files.filter((name) => extname(name) === '.seg').map((name) => Number.parseInt(name, 16)));
  console.log(
    `  ${entry === PRESENT ? 'this build' : 'the earlier build'}, ${ending}: the oldest segment is ${oldest}; ` +
      `${count('.snapshot')} snapshots`,
  );
}

for (const [name, visits] of TRIPS) {
  for (const kind of ['cluster', 'nodes'] as const) {
    for (const replicas of [1, 3]) {
      const folder = mkdtempSync(join(tmpdir(), 'synod-round-trip-'));
      const ports = await freePorts(replicas);
      console.log(`${name}: ${kind}, replicas: ${replicas}`);
      for (const [number, [entry, shards, ending]] of visits.entries()) {
        const visit: Visit = { entry, folder, kind, ports, shards, number, ending };
        const isReturn = entry === EARLIER && visits.slice(0, number).some(([before]) => before === PRESENT);
        if (isReturn && !canReturn) {
          expectRefusal(visit);
          visit.entry = PRESENT;
        }
        runVisit(visit);
      }
      rmSync(folder, { recursive: true });
      console.log(`  ${visits.length} starts had every acknowledged write, and none reported damage`);
    }
  }
}
