/** A start that is refused, for any reason, leaves the directory to the previous code and settings. */
import { once } from 'node:events';
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { keysOfShards } from '../../../src/api/routing.ts';
import { type ClusterOptions, type NodeOptions, openNode } from '../../../src/index.ts';
import { codeOf } from '../../support/code-of.ts';
import { MachineModules, type UntypedMachine } from '../../support/machine-modules.ts';
import { until } from '../../support/until.ts';

const test = suite('integration: a refused start');

const SHARDS = 2;
const SILENT = { debug() {}, info() {}, warn() {}, error() {} };
/** The other worker has ample time to switch its shard while a slow refusal is on its way. */
const STALL = 'Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300);';
const till = (
  fields: string,
  fee = '0',
): string => `name: 'till', state: 'store', query: (s) => s.get('sum'), ${fields},
  apply(s, amount) { s.put('sum', (s.get('sum') ?? 0) + amount - (() => { return ${fee}; })()); }`;
const NEXT = till('version: 2');

interface Refusal {
  code: string;
  machine?: string;
  prelude?: string;
  options?: ClusterOptions;
  /** Spoils the directory, and returns the function that repairs it. */
  spoil?(directory: string): () => void;
}

function filesIn(directory: string): string[] {
  return readdirSync(directory, { recursive: true, encoding: 'utf8' }).sort();
}

/** Overwrites the start of the files that match. */
const overwrite = (pattern: RegExp) => (directory: string) => {
  const paths = filesIn(directory).flatMap((name) => (pattern.test(name) ? join(directory, name) : []));
  assert.ok(paths.length > 0, `no file matches ${pattern}`);
  const contents = paths.map((path) => readFileSync(path));
  for (const [index, path] of paths.entries()) writeFileSync(path, Buffer.from(contents[index]).fill(7, 0, 16));
  return () => {
    for (const [index, path] of paths.entries()) writeFileSync(path, contents[index]);
  };
};

const REFUSALS: Record<string, Refusal> = {
  'other results in one shard': {
    code: 'ERR_SYNOD_REPLAY_DIFFERS',
    machine: till('version: 2', `amount < 1000 ? 0 : (() => { ${STALL} return 5; })()`),
  },
  'a module that fails in a worker': {
    code: 'ERR_SYNOD_MACHINE_MODULE',
    prelude: `import { isMainThread } from 'node:worker_threads';\nif (!isMainThread) throw new Error('no threads');`,
  },
  'a module that does not load': { code: 'ERR_SYNOD_MACHINE_MODULE', prelude: 'throw new Error("broken");' },
  'another name': { code: 'ERR_SYNOD_DIRECTORY_MISMATCH', machine: NEXT.replace('till', 'shop') },
  'an older version': { code: 'ERR_SYNOD_DIRECTORY_MISMATCH', machine: till('version: undefined') },
  'another codec': { code: 'ERR_SYNOD_DIRECTORY_MISMATCH', machine: till('version: 2, codec: structured') },
  'another shard count': { code: 'ERR_SYNOD_DIRECTORY_MISMATCH', options: { shards: 3 } },
  'another replica count': { code: 'ERR_SYNOD_DIRECTORY_MISMATCH', options: { replicas: 3 } },
  'an invalid setting': { code: 'ERR_SYNOD_CONFIG', options: { tickMs: -1 } },
  'a damaged log': { code: 'ERR_SYNOD_LOG_DAMAGED', spoil: overwrite(/log-0.[^.]+\.seg$/) },
};

/** The files that hold state or name the code. Every start may add a segment to a log. */
function stateOf(directory: string): string[] {
  const names = filesIn(directory).filter((name) => /machine\.json$|group-\d+./.test(name));
  return names.map((name) => `${name} ${readFileSync(join(directory, name), 'hex')}`);
}

for (const workers of [1, 2]) {
  test(`with ${workers} worker(s), the previous code opens the directory with all its data`, async () => {
    using modules = new MachineModules();
    const settings = { shards: SHARDS, workers, snapshotLogBytes: 0, snapshotIntervalMs: 0, spinUs: 0, logger: SILENT };
    const previous = modules.define(till('version: 1'));
    const crashed = join(modules.root, 'crashed');
    let keys: string[];
    {
      await using cluster = await modules.open(previous, settings);
      keys = keysOfShards(await cluster.routing) as string[];
      await until(() => cluster.status().shards.every(({ replicas }) => replicas[0].snapshot.watermark > 0));
      await Promise.all([cluster.propose(keys[0], 1000), cluster.propose(keys[1], 1)]);
      // The copy is what a crash leaves. It must hold the checkpoint of the larger command.
      const next = modules.define(till('version: 2', 'amount < 1000 ? 0 : 5'));
      await until(async () => {
        rmSync(crashed, { recursive: true, force: true });
        cpSync(modules.data, crashed, { recursive: true, filter: (path) => !/lock|\.tmp$/.test(path) });
        const opening = modules.open(next, { ...settings, directory: crashed }).then((opened) => opened.close());
        return (await codeOf(opening)) === 'ERR_SYNOD_REPLAY_DIFFERS';
      });
    }
    const before = stateOf(crashed);
    for (const [reason, { code, machine = NEXT, prelude, options, spoil }] of Object.entries(REFUSALS)) {
      const repair = spoil?.(crashed);
      const opening = modules.open(modules.define(machine, prelude), { ...settings, directory: crashed, ...options });
      assert.is(await codeOf(opening.then((opened) => opened.close())), code, reason);
      repair?.();
      assert.equal(stateOf(crashed), before, reason);
    }
    await using cluster = await modules.open(previous, { ...settings, directory: crashed });
    assert.equal(await Promise.all(keys.map((key) => cluster.read(key, null))), [1000, 1]);
    assert.is(cluster.status().machine?.activeVersion, 1);
  });
}

test('a sole voter or a cluster with an address that is taken does not switch to the new version', async () => {
  using modules = new MachineModules();
  const taken = createServer().listen(0, '127.0.0.1');
  await once(taken, 'listening');
  const { port } = taken.address() as AddressInfo;
  const members = `1@127.0.0.1:${port}`;
  const settings = { id: 1, members, directory: modules.data, durability: 'fs', shards: SHARDS, spinUs: 0 } as const;
  const open = (machine: string, more: NodeOptions) => openNode<UntypedMachine>({ ...settings, machine, ...more });
  const [previous, free] = [modules.define(till('version: 1')), { listen: '127.0.0.1:0' }];
  try {
    {
      await using node = await open(previous, { ...free, bootstrap: true });
      await node.propose('ann', 7);
    }
    const before = stateOf(modules.data);
    for (const workers of [1, 2]) {
      const failure = await open(modules.define(NEXT), { workers }).then((node) => node.close(), String);
      assert.match(`${failure}`, /in use|EADDRINUSE/);
      assert.equal(stateOf(modules.data), before);
    }
    for (const more of [{ client: { listen: port } }, { resp: { listen: port } }, { monitorListen: port }]) {
      const refused = open(modules.define(NEXT), { ...free, ...more });
      assert.is(await codeOf(refused.then((node) => node.close())), 'ERR_SYNOD_LISTEN');
      assert.equal(stateOf(modules.data), before);
    }
    await using node = await open(previous, free);
    assert.is(await node.read('ann', null), 7);
    const twin = open(previous, { ...free, monitorListen: port });
    assert.is(await codeOf(twin), 'ERR_SYNOD_DIRECTORY_LOCKED');

    const nameless = { directory: join(modules.root, 'nameless') };
    await (await open(modules.define(till('name: undefined')), { ...free, ...nameless, bootstrap: true })).close();
    const unnamed = stateOf(nameless.directory);
    const named = open(modules.define(till('version: undefined')), nameless);
    assert.is(await codeOf(named.then((one) => one.close())), 'ERR_SYNOD_LISTEN');
    assert.equal(stateOf(nameless.directory), unnamed);

    const inProcess = { directory: join(modules.root, 'cluster'), spinUs: 0 };
    {
      await using cluster = await modules.open(previous, inProcess);
      await cluster.propose('ann', 7);
    }
    const stored = stateOf(inProcess.directory);
    const opening = modules.open(modules.define(NEXT), { ...inProcess, monitorListen: port });
    assert.is(await codeOf(opening), 'ERR_SYNOD_LISTEN');
    assert.equal(stateOf(inProcess.directory), stored);
  } finally {
    taken.close();
  }
});

test.run();
