/**
 * `npm run verify -- round-trip --from PATH` takes data directories from the release that is built in PATH to this build,
 * back, and forward again. Each process checks all earlier writes, adds its own, and closes or is killed under load.
 */
import { deepEqual, equal } from 'node:assert';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { parseArgs } from 'node:util';
import { freePorts } from '../../support/node-process.ts';
import type { Visit } from './round-trip-child.ts';

const { values } = parseArgs({ options: { from: { type: 'string', default: '../synod-before' } } });
const CHILD = fileURLToPath(new URL('./round-trip-child.js', import.meta.url));
const EARLIER = pathToFileURL(resolve(values.from, 'dist/src/index.js')).href;
const PRESENT = new URL('../../../src/index.js', import.meta.url).href;
/** The release, the shard count and the ending of each process. Each release reshards what the other has written. */
const VISITS = [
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

for (const kind of ['cluster', 'nodes'] as const) {
  for (const replicas of [1, 3]) {
    const folder = mkdtempSync(join(tmpdir(), 'synod-round-trip-'));
    const ports = await freePorts(replicas);
    for (const [number, [entry, shards, ending]] of VISITS.entries()) {
      const visit: Visit = { entry, folder, kind, ports, shards, number, ending };
      const { status, signal, stdout, stderr } = spawnSync(process.execPath, [CHILD, JSON.stringify(visit)], {
        encoding: 'utf8',
      });
      const where = `${JSON.stringify(visit)}\n${stdout}${stderr}`;
      deepEqual([status, signal], ending === 'kill' ? [null, 'SIGKILL'] : [0, null], where);
      equal(stdout, 'written\n', where);
    }
    rmSync(folder, { recursive: true });
    console.log(`${kind}, ${replicas} replicas: ${VISITS.length} starts had every acknowledged write`);
  }
}
