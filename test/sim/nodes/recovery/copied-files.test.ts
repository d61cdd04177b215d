/**
 * Copies directories as ordinary tools do: over an earlier copy, with and without deletions, and with a file skipped.
 * Each copy must open with every write that its files hold, or be refused with a remedy that loses none of them.
 *
 * The files hold a write if a segment or snapshot contains its key, and the keys of all earlier writes.
 */
import { readdirSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { SynodError } from '../../../../src/base/errors.ts';
import { kv, type Node, openCluster } from '../../../../src/index.ts';
import { findLogs, inspectLog } from '../../../../src/storage/wal/inspect.ts';
import { effort } from '../../../support/effort.ts';
import { ClusterHost } from '../harness/cluster-host.ts';
import { asOfRelease10, copyOver, type Files, readFiles, searchData, writeFiles } from '../harness/copy-tools.ts';
import { expectToPass } from '../harness/expect.ts';
import { DIRECTORY, Host, KEYS } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { seedsFrom } from '../harness/simulate.ts';

/** What happens to the original between the two copies, besides writes, snapshots and restarts. */
type Event = 'nothing' | 'resharding' | 'recovery' | 'release 0.10';

const SEEDS = effort(2, 12);
const SKIPS = effort(4, 8);
const REMEDY =
  /copy the original again into an empty directory|Restore the snapshot files|Put the file back|Restore its directory|Restore it, or|Remove it|put back the right directory|\(oldBoot\)/;

class Scene {
  readonly hosts: Host[];
  readonly written: string[] = [];
  readonly #operator: Operator;
  /** The last warning about a damaged log, or about a `node.json` that the peers know to be outdated. */
  #warning: string | undefined;

  constructor(operator: Operator, kind: string, replicas: number) {
    const members = seedsFrom(1, replicas);
    const commandLine = { members, shards: 2, bootstrap: true };
    this.#operator = operator;
    this.hosts =
      kind === 'nodes'
        ? members.map((id) => new Host(id, commandLine, operator.around))
        : [Object.assign(new ClusterHost(1, commandLine, operator.around), { replicas })];
    const onLog = (text: string): void => {
      if (/is damaged at offset|\(oldBoot\)/.test(text)) this.#warning = text;
    };
    for (const host of this.hosts) Object.assign(host, { hasClient: false, isFaulty: true, onLog });
  }

  get files(): Files[] {
    return this.hosts.map(({ disk }) => readFiles(disk));
  }

  /** Returns the reason if a start is refused, or if damage keeps the replicas from serving. */
  async start(): Promise<string | undefined> {
    const [first] = this.hosts;
    this.#warning = undefined;
    for (const host of this.hosts) host.start();
    await this.#operator.until('each opens or fails', () => this.hosts.every(({ node, failure }) => node ?? failure));
    const refusal = this.hosts.find(({ failure }) => failure)?.failure?.message;
    // A cluster that elects no leader leaves the reason to the warning.
    if (refusal !== undefined) return this.#warning ?? refusal;
    if (this.#warning === undefined && this.hosts.length === 1) return undefined;
    const read = () => Promise.all(KEYS.map((key) => kv(first.node as Node).get(key, { timeout: 6000 })));
    return first.execute(read).then(
      () => undefined,
      () => this.#warning,
    );
  }

  /** Starts, writes and stops. Returns the files at some moment of the run, or after it. */
  async run(takesSnapshots: boolean): Promise<Files[]> {
    const { prng } = this.#operator.around.world;
    assert.is(await this.start(), undefined);
    await this.write();
    const early = this.files;
    if (takesSnapshots)
      for (const host of this.hosts) for (const shard of [0, 1]) await host.execute(() => host.node?.snapshot(shard));
    await this.write();
    const ending = prng.pick(['close', 'kill'] as const);
    for (const host of this.hosts) await host.stop(ending);
    return prng.chance(0.5) ? early : this.files;
  }

  async write(): Promise<void> {
    const [host] = this.hosts;
    for (const tag of KEYS) {
      const key = `{${tag}}key-${this.written.length}.`;
      await host.execute(() => kv(host.node as Node).put(key, 'kept'));
      this.written.push(key);
    }
    // An idle log records that its last write is durable.
    await this.#operator.around.world.sleep(500);
  }

  /** Checks that the running hosts have these keys, also after a write and a restart. */
  async expectKeys(keys: readonly string[]): Promise<void> {
    const [host] = this.hosts;
    for (const isLast of [false, true]) {
      const entries = await host.execute(() => Promise.all(keys.map((key) => kv(host.node as Node).get(key))));
      assert.equal(
        keys.filter((_, index) => entries[index] === undefined),
        [],
        'writes are lost',
      );
      await host.execute(() => kv(host.node as Node).put('later', 'kept'));
      for (const one of this.hosts) one.kill();
      if (!isLast) assert.is(await this.start(), undefined);
    }
  }

  /** Returns true if `synod log verify` finds a fault, and checks that an offline backup then fails too. */
  async isFaultFound(): Promise<boolean> {
    const [host] = this.hosts;
    const isDamaged = await host
      .tool(() => findLogs(DIRECTORY).some((log) => inspectLog(log).damage !== undefined))
      .catch(({ code }) => {
        assert.is(code, 'ERR_SYNOD_DIRECTORY_MISMATCH');
        return true;
      });
    if (host instanceof ClusterHost) return isDamaged;
    const refusal = await host.runTool({ name: 'backup' }).catch((error: SynodError) => error);
    if (isDamaged) assert.match(refusal?.message ?? 'a backup of a damaged log', REMEDY);
    else if (refusal) assert.match(refusal.message, /snapshot/);
    return isDamaged;
  }

  /** Follows the manual for the first node's copy if the original is gone, and checks that it then has these keys. */
  async salvage(refusal: string, keys: readonly string[]): Promise<void> {
    const others = this.hosts.splice(1);
    const { commandLine } = this.hosts[0];
    this.hosts[0].commandLine = { ...commandLine, members: [1] };
    await this.#repair(refusal);
    await this.expectKeys(keys);
    this.hosts[0].commandLine = commandLine;
    this.hosts.push(...others);
  }

  async #repair(refusal: string): Promise<void> {
    const [host] = this.hosts;
    for (let error: string | undefined = refusal; error !== undefined; error = await this.start()) {
      const foreign = /^(\S+\.seg) belongs to cluster/.exec(error)?.[1];
      if (foreign === undefined) {
        await host.runTool({ name: 'recover' });
        return assert.is(await this.start(), undefined);
      }
      await host.tool(() => {
        const marks = readdirSync(dirname(foreign)).filter((name) => name.endsWith('.extent'));
        for (const path of [foreign, ...marks.map((name) => join(dirname(foreign), name))]) rmSync(path);
      });
    }
  }
}

/** Returns the files of an earlier copy, and those of the original at the end. */
async function makeHistory(scene: Scene, { around }: Operator, event: Event): Promise<[Files[], Files[]]> {
  const { prng } = around.world;
  const [host] = scene.hosts;
  let earlier = await scene.run(prng.chance(0.5));
  for (let runs = prng.range(0, 3); runs > 0; runs--) earlier = await scene.run(prng.chance(0.7));
  if (event === 'resharding') host.commandLine = { ...host.commandLine, shards: 3, reshard: true };
  if (event === 'recovery') await host.runTool({ name: 'recover' });
  for (let runs = prng.range(1, 5); runs > 0; runs--) await scene.run(prng.chance(0.8));
  if (event === 'release 0.10') return [earlier.map(asOfRelease10), scene.files.map(asOfRelease10)];
  return [prng.chance(0.3) ? earlier.map(asOfRelease10) : earlier, scene.files];
}

async function tryCopies(operator: Operator, kind: string, replicas: number, event: Event, seen: Set<string>) {
  const { prng } = operator.around.world;
  const scene = new Scene(operator, kind, replicas);
  const { hosts, written } = scene;
  const [earlier, originals] = await makeHistory(scene, operator, event);
  const isNewCluster = event === 'resharding' || event === 'recovery';
  const paths = [...originals[0].keys()].filter((path) => !/replica-[12]|replaced-/.test(path));
  const segments = paths.filter((path) => path.endsWith('.seg'));
  const skips = seedsFrom(0, SKIPS).map((index) => prng.pick(index % 2 === 0 ? segments : paths));
  const cases = [
    ...[false, true].map((deletes) => ({ deletes, skipped: undefined })),
    ...skips.map((skipped) => ({ deletes: prng.chance(0.5), skipped })),
  ];
  for (const { deletes, skipped } of cases) {
    operator.around.trace(`== a copy ${deletes ? 'with' : 'without'} deletions, which skips ${skipped ?? 'no file'}`);
    const copies = originals.map((files, at) => copyOver(files, earlier[at], deletes, at === 0 ? skipped : undefined));
    for (const [at, { disk }] of hosts.entries()) writeFiles(disk, copies[at]);
    // Elections fill slots that have no key. If one of those is missing, no later write can be replayed.
    const followsGap = (path: string) =>
      replicas > 1 && !!skipped?.endsWith('.seg') && path.endsWith('.seg') && path > skipped;
    const contains = searchData(new Map([...copies[0]].filter(([path]) => !followsGap(path))));
    const lacking = written.findIndex((key) => !contains(key));
    const held = lacking < 0 ? written : written.slice(0, lacking);
    if (copies[0].size > originals[0].size && skipped === undefined) seen.add('leftovers');
    const isFaultFound = await scene.isFaultFound();
    const refusal = await scene.start();
    const isAboutLog = /\.seg\b|\/log-\d/.test(refusal ?? '');
    // A start may find another fault first, such as an outdated `cluster.json`.
    const agrees = isFaultFound ? refusal !== undefined : !isAboutLog;
    if (replicas === 1) assert.ok(agrees, `verify and a start disagree: ${refusal}`);
    if (skipped === undefined && (deletes || event === 'nothing'))
      assert.not(isFaultFound || refusal, 'it is complete');
    if (refusal === undefined) {
      await scene.expectKeys(replicas > 1 ? written : held);
      continue;
    }
    seen.add('refusal');
    assert.match(refusal, REMEDY);
    for (const host of hosts) host.kill();
    // Files of two clusters can be told apart only if the copy has all those of the later one.
    if (kind === 'nodes' && !(isNewCluster && skipped !== undefined)) await scene.salvage(refusal, held);
    for (const [at, { disk }] of hosts.entries()) writeFiles(disk, originals[at]);
    assert.is(await scene.start(), undefined);
    await scene.expectKeys(written);
  }
}

const test = suite('sim copied directories');

// The first cluster loads modules, which takes real time.
test.before(async () => (await openCluster({ durability: 'memory', replicas: 1, shards: 1 })).close());

const SCENES: [kind: string, replicas: number, event: Event][] = [
  ['nodes', 1, 'nothing'],
  ['nodes', 1, 'release 0.10'],
  ['nodes', 1, 'resharding'],
  ['nodes', 1, 'recovery'],
  ['nodes', 3, 'nothing'],
  ['nodes', 3, 'release 0.10'],
  ['cluster', 1, 'nothing'],
  ['cluster', 1, 'resharding'],
  ['cluster', 3, 'nothing'],
];
for (const [kind, replicas, event] of SCENES)
  test(`T18: a copy keeps what its files hold (${kind}, ${replicas} replicas, ${event} in between)`, async () => {
    const seen = new Set<string>();
    const story = (operator: Operator) => tryCopies(operator, kind, replicas, event, seen);
    await expectToPass(seedsFrom(1, SEEDS), story, { snapshotLogBytes: 0 });
    assert.ok(seen.has('leftovers'));
    if (replicas === 1) assert.ok(seen.has('refusal'));
  });

test('a backup and a start refuse the later snapshots from before a restore, until they are removed', async () => {
  const story = async (operator: Operator): Promise<void> => {
    const scene = new Scene(operator, 'nodes', 1);
    const [host] = scene.hosts;
    await scene.run(false);
    await host.runTool({ name: 'backup' });
    const keptCount = scene.written.length;
    for (let run = 0; run < 5; run++) await scene.run(true);
    const old = new Map([...scene.files[0]].filter(([path]) => path.endsWith('.snapshot')));
    host.wipe();
    await host.runTool({ name: 'restore' });
    scene.written.length = keptCount;
    await scene.run(false);
    writeFiles(host.disk, copyOver(scene.files[0], old, false));
    assert.match(String(await host.runTool({ name: 'backup' }).catch(String)), /another cluster.*Remove it/);
    assert.match(String(await scene.start()), /another cluster.*Remove it/);
    await host.tool(() => [...old.keys()].map((path) => rmSync(path)));
    assert.is(await scene.start(), undefined);
    await scene.expectKeys(scene.written);
  };
  await expectToPass([1], story, { snapshotLogBytes: 0 });
});

test('a recovery keeps the newest snapshots if the beginning of the log that follows them is missing', async () => {
  const story = async (operator: Operator): Promise<void> => {
    const scene = new Scene(operator, 'nodes', 1);
    const [host] = scene.hosts;
    await scene.run(true);
    const [earlier] = scene.files;
    for (let run = 0; run < 2; run++) await scene.run(true);
    assert.is(await scene.start(), undefined);
    for (let round = 0; round < 2; round++) {
      await scene.write();
      for (const shard of [0, 1]) await host.execute(() => host.node?.snapshot(shard));
    }
    const kept = [...scene.written];
    await scene.write();
    await host.stop('close');
    await scene.run(false);
    const [original] = scene.files;
    const [first] = [...original.keys()].filter((path) => path.endsWith('.seg')).sort();
    for (const deletes of [false, true]) {
      writeFiles(host.disk, copyOver(original, earlier, deletes, first));
      const refusal = (await scene.start()) ?? 'it has started';
      assert.match(refusal, REMEDY);
      await scene.salvage(refusal, kept);
    }
  };
  await expectToPass([1], story, { snapshotLogBytes: 0 });
});

test('a start removes leftovers only if it has its snapshots, so an interrupted copy leaves the earlier one', async () => {
  const story = async (operator: Operator): Promise<void> => {
    const scene = new Scene(operator, 'nodes', 1);
    const [host] = scene.hosts;
    const segments = () => [...scene.files[0].keys()].filter((path) => path.endsWith('.seg')).sort();
    assert.is(await scene.start(), undefined);
    await scene.write();
    await host.stop('kill');
    const [[earlier], [leftover], kept] = [scene.files, segments(), [...scene.written]];
    for (let run = 0; run < 5; run++) await scene.run(true);
    const [original] = scene.files;
    writeFiles(host.disk, copyOver(original, earlier, false));
    await scene.run(false);
    assert.not(segments().includes(leftover));
    writeFiles(host.disk, copyOver(new Map([...original].filter(([path]) => path.includes('/log-'))), earlier, false));
    const refusal = (await scene.start()) ?? 'it has started';
    assert.match(refusal, /no snapshot covers/);
    const [first, ...later] = segments();
    assert.is(first, leftover);
    await host.tool(() => later.map((path) => rmSync(path)));
    await scene.salvage(refusal, kept);
  };
  await expectToPass([1], story, { snapshotLogBytes: 0 });
});

test('T8: the copy of an in-process cluster is refused if one replica is damaged, because it could elect no leader', async () => {
  const story = async (operator: Operator): Promise<void> => {
    const scene = new Scene(operator, 'cluster', 3);
    const [host] = scene.hosts;
    for (let run = 0; run < 2; run++) await scene.run(false);
    const [original] = scene.files;
    const skipped = [...original.keys()].find((path) => /replica-0.*\.seg$/.test(path));
    writeFiles(host.disk, copyOver(original, new Map(), false, skipped));
    await scene.start();
    assert.match(host.failure?.message ?? 'it has started', /damaged at replica 0, and the copied replicas 1 and 2/);
  };
  await expectToPass([1], story, { snapshotLogBytes: 0 });
});

for (const [kind, replicas] of [
  ['cluster', 3],
  ['nodes', 2],
] as const)
  test(`T18: a closed copy over a newer directory is refused, and its log is unchanged (${kind}, ${replicas} replicas)`, async () => {
    const story = async (operator: Operator): Promise<void> => {
      const scene = new Scene(operator, kind, replicas);
      const segments = () => scene.files.map((files) => [...files.keys()].filter((path) => path.endsWith('.seg')));
      // A first run may close before it is verified, and then records no end.
      await scene.run(false);
      assert.is(await scene.start(), undefined);
      await scene.write();
      for (const host of scene.hosts) await host.stop('close');
      const old = scene.files;
      for (let run = 0; run < 5; run++) await scene.run(true);
      for (const [at, files] of scene.files.entries())
        writeFiles(scene.hosts[at].disk, copyOver(old[at], files, false));
      const before = segments();
      assert.ok(await scene.isFaultFound());
      for (const _attempt of [1, 2]) assert.match((await scene.start()) ?? 'it has started', REMEDY);
      assert.equal(segments(), before);
    };
    await expectToPass([1], story, { snapshotLogBytes: 0 });
  });

test.run();
