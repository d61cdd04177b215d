/**
 * `stored-scenes-main.js CHECKOUT FOLDER COMMIT [SCENE…]` writes the fixtures `scene-*` of the release that
 * is built in CHECKOUT. Each holds a backup, the directory of a killed node, and what that release has answered.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempDisposableSync, readdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { freePorts } from '../../support/node-process.ts';
import { packDirectory } from '../../support/stored-directory.ts';
import { until } from '../../support/until.ts';
import {
  CLUSTER_ZONE,
  HOST_ZONE,
  machineOf,
  OUTAGE_MS,
  SCENES as SCENES_13,
  type Scene,
  type Stage,
} from './stored-scenes.ts';
import { SCENES as SCENES_14 } from './stored-scenes-14.ts';

const [checkout, folder, suffix, ...names] = process.argv.slice(2);
const BY_COMMIT: Record<string, Record<string, Scene>> = { afc8f294: SCENES_13, '343999b9': SCENES_14 };
const SCENES = BY_COMMIT[suffix];
/** Long enough for the digests of the last commands to be logged. */
const SETTLE_MS = 1200;
/** Long enough for the file `ends` to be written again. */
const ENDS_MS = 6000;

async function open(scene: Scene, isFirst: boolean): Promise<Stage> {
  const urlOf = (path: string): string => pathToFileURL(resolve(checkout, 'dist/src', path, 'index.js')).href;
  const api = { ...(await import(urlOf('client/recipes'))), ...(await import(urlOf(''))) };
  const hasMachine = scene.form !== undefined && !(isFirst && scene.addsMachine);
  const ids = scene.hasPeers ? [1, 2, 3] : [1];
  const ports = await freePorts(ids.length);
  const options = {
    ...{ members: ids.map((id) => `${id}@127.0.0.1:${ports[id - 1]}`).join(), bootstrap: isFirst },
    ...{ shards: scene.shards, workers: 1, timeoutMs: 120_000, spinUs: 0 },
    // Only a backup and a close take snapshots.
    ...{
      snapshotLogBytes: 0,
      snapshotIntervalMs: 0,
      logger: { debug() {}, info() {}, warn() {}, error: console.error },
    },
    ...(hasMachine && { machine: machineOf(scene, folder, urlOf('')) }),
  };
  const directoryOf = (id: number): string => join(folder, id === 1 ? 'stored/data' : `peer-${id}`);
  const [db] = await Promise.all(ids.map((id) => api.openNode({ ...options, id, directory: directoryOf(id) })));
  await db.ready();
  if (hasMachine) await until(() => db.status().machine.isInstalled);
  return { api, db, stored: join(folder, 'stored') };
}

async function record(scene: Scene, stage: Stage, rounds: number[]): Promise<void> {
  await delay(SETTLE_MS);
  const seen = await scene.observe(stage, rounds);
  await delay(SETTLE_MS);
  const moment = { time: new Date().toISOString(), seen };
  writeFileSync(join(folder, `stored/round-${rounds.length}.json`), JSON.stringify(moment));
  await delay(scene.hasPeers ? ENDS_MS : SETTLE_MS);
}

/** Writes until the node has moved its first segment to the rewind files. */
async function retireLog({ db }: Stage): Promise<void> {
  const segments = (): string[] =>
    readdirSync(join(folder, 'stored/data/log-0')).filter((name) => name.endsWith('.seg'));
  const [first] = segments().sort();
  await until(async () => {
    const refused = { type: 'fail', how: 'error', filler: 'x'.repeat(500_000) };
    for (const key of 'abcdefghijkl') await db.propose(key, refused).catch(() => {});
    await db.backup(join(folder, 'scratch.synod'));
    return !segments().includes(first);
  });
}

/** Each run of the node is a process of its own, which ends with a kill. */
const RUNS: Record<string, (scene: Scene, stage: Stage) => Promise<void>> = {
  async first(scene, stage) {
    await scene.play(stage, 1);
    await record(scene, stage, [1]);
    const [backup, data] = ['backup.synod', 'data'].map((name) => join(folder, 'stored', name));
    if (!scene.backsUpStopped) await stage.db.backup(backup);
    if (scene.retiresLog) await retireLog(stage);
    await stage.db.close();
    const command = [resolve(checkout, 'dist/src/cli/main.js'), 'backup', backup, '--directory', data];
    if (scene.backsUpStopped) execFileSync(process.execPath, command);
  },
  async second(scene, stage) {
    await scene.play(stage, 2);
    if (scene.beforeOutage === undefined) await record(scene, stage, [1, 2]);
    else await scene.beforeOutage(stage);
  },
  async third(scene, stage) {
    await scene.afterOutage?.(stage);
    await record(scene, stage, [1, 2]);
  },
};

async function store(name: string): Promise<void> {
  using scratch = mkdtempDisposableSync(join(tmpdir(), 'synod-fixture-'));
  mkdirSync(join(scratch.path, 'stored'));
  for (const run of Object.keys(RUNS)) {
    if (run === 'third' && SCENES[name].beforeOutage === undefined) break;
    if (run === 'third') await delay(OUTAGE_MS);
    const env = { ...process.env, SCENE_RUN: run, TZ: run === 'first' ? CLUSTER_ZONE : HOST_ZONE };
    const args = [process.argv[1], checkout, scratch.path, suffix, name];
    if (spawnSync(process.execPath, args, { stdio: 'inherit', env }).signal !== 'SIGKILL')
      throw new Error(`The writer of ${name} failed.`);
  }
  writeFileSync(join(folder, `scene-${name}-${suffix}.br`), packDirectory(join(scratch.path, 'stored')));
}

const run = process.env['SCENE_RUN'];
if (run === undefined) for (const name of names.length > 0 ? names : Object.keys(SCENES)) await store(name);
else {
  const scene = SCENES[names[0]];
  await RUNS[run](scene, await open(scene, run === 'first'));
  process.kill(process.pid, 'SIGKILL');
}
