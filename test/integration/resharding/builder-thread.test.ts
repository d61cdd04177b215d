/** Resharding runs the user's machine on a thread of its own, in the cluster's environment and with a limited heap. */
import { existsSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type ClusterOptions, type Machine, openCluster, restore } from '../../../src/index.ts';
import { loadImageOwner } from '../../../src/resharding/build/keyed-machine.ts';
import { buildGeneration, OldSnapshot } from '../../../src/resharding/build/next-generation.ts';
import { ReshardProgress } from '../../../src/resharding/progress.ts';
import { readStoredCluster, type StoredCluster } from '../../../src/storage/datadir/cluster-directory.ts';
import { codeOf } from '../../support/code-of.ts';
import { until } from '../../support/until.ts';

const ENTRY = new URL('../../../src/index.js', import.meta.url).href;
const SETTINGS = { durability: 'fs', replicas: 1, workers: 1, spinUs: 0 } as const;
const LATE_ON_JANUARY_1 = Date.UTC(2026, 0, 1, 23, 30);

const test = suite('integration: the thread that builds new shards');
const zoneBefore = process.env['TZ'];
let root = '';

test.before.each(() => {
  root = mkdtempSync(join(tmpdir(), 'synod-builder-'));
});
test.after.each(() => {
  if (zoneBefore === undefined) delete process.env['TZ'];
  else process.env['TZ'] = zoneBefore;
  rmSync(root, { recursive: true, force: true });
});

const at = (name: string): string => join(root, name);
const open = (options: ClusterOptions) =>
  openCluster<Machine<unknown, unknown, unknown>>({
    ...SETTINGS,
    directory: at('data'),
    machine: at('orders.mjs'),
    ...options,
  });

/** Stores one order in a machine that derives its local day. `onImport` is the start of `importByKey`. */
async function createOrders(onImport = '', exported = 'Object.entries(state.orders)'): Promise<void> {
  const add = 'state.orders[key] = ms; state.day = new Date(ms).getDate();';
  writeFileSync(
    at('orders.mjs'),
    `import { writeFileSync } from 'node:fs';
    import { defineMachine } from '${ENTRY}';
    const kept = new Map();
    export default defineMachine({ init: () => ({ orders: {}, day: 0 }), query: (state) => state.day,
      apply(state, ms, { key }) { ${add} },
      exportByKey: (state) => ${exported},
      importByKey(state, key, ms) { ${onImport}; ${add} } });`,
  );
  await using cluster = await open({ shards: 1 });
  await cluster.propose('order', LATE_ON_JANUARY_1);
  await cluster.backup(at('backup'));
}

test("resharding and restore --shards use the cluster's time zone, not the host's", async () => {
  process.env['TZ'] = 'Europe/Berlin';
  await createOrders();
  process.env['TZ'] = 'UTC';
  await restore(at('backup'), at('restored'), { shards: 3, machine: at('orders.mjs') });
  for (const options of [{ directory: at('restored') }, { shards: 3, reshard: true }]) {
    await using cluster = await open(options);
    assert.is(await cluster.read('order', null), 2);
  }
});

for (const [what, onImport, exported] of [
  ['in one call', 'for (;;) kept.set(kept.size, new Array(1000).fill(0.5))', undefined],
  [
    'in a growing Map',
    '',
    '(function* () { for (;;) { for (let i = 0; i < 9; i++) kept.set(kept.size, i); yield ["order", 0]; } })()',
  ],
]) {
  test(`a state that outgrows the heap ${what} is refused, and the directory keeps its data`, async () => {
    await createOrders(onImport, exported);
    const error = await open({ shards: 2, reshard: true, memoryBytesMax: 300 * 2 ** 20 }).catch((cause) => cause);
    assert.is(error.code, 'ERR_SYNOD_RESHARD');
    assert.match(error.message, /does not fit in a heap of .*memoryBytesMax/);
    assert.equal(readdirSync(at('data/replica-0/snapshots')), ['group-0']);
    await using cluster = await open({ shards: 1 });
    assert.is(await cluster.read('order', null), new Date(LATE_ON_JANUARY_1).getDate());
  });
}

test('backups, restored copies and new shards are private to their owner', async () => {
  await createOrders();
  await restore(at('backup'), at('restored'), { shards: 2, machine: at('orders.mjs') });
  await (await open({ shards: 2, reshard: true })).close();
  const paths = readdirSync(root, { recursive: true }).map((name) => at(String(name)));
  assert.equal(
    paths.filter((path) => (statSync(path).mode & 0o077) !== 0),
    [at('orders.mjs')],
  );
});

test('a machine that ends its thread fails the restore, which leaves no directory', async () => {
  await createOrders('process.exit(1)');
  const restoring = restore(at('backup'), at('restored'), { shards: 2, machine: at('orders.mjs') });
  assert.equal([await codeOf(restoring), existsSync(at('restored'))], ['ERR_SYNOD_RESHARD', false]);
});

test('a signal ends a build whose machine never returns', async () => {
  await createOrders(`writeFileSync(${JSON.stringify(at('importing'))}, ''); for (;;)`);
  const old = readStoredCluster(at('data')) as StoredCluster;
  const controller = new AbortController();
  const building = buildGeneration(at('data/replica-0'), {
    old,
    snapshots: [new OldSnapshot(at('data/replica-0'), old.clusterId, 0)],
    next: { clusterId: 7, shards: 2, logs: 1 },
    owner: await loadImageOwner(at('orders.mjs'), undefined),
    progress: new ReshardProgress(undefined, 1, 2),
    signal: controller.signal,
  });
  await until(() => existsSync(at('importing')));
  controller.abort();
  assert.is(await codeOf(building), 'ERR_SYNOD_ABORTED');
});

test.run();
