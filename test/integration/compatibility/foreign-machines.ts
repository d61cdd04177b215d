/**
 * Runs machines that import `defineMachine` from one built checkout on the engine of another. Each program throws if
 * a result is wrong. They cross the usual paths of src/machine/hosted-machine.ts, and
 * test/architecture/machine-contract.test.ts freezes all of its names.
 */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { until } from '../../support/until.ts';
import { latestRulesOf, loadRelease, type ReleaseApi } from './release-api.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the types belong to another release
type Any = any;

const SHOP = `
  const add = (state, n) => (state.put('n', (state.get('n') ?? 0) + n), state.get('n'));
  const stock = defineMachine({
    state: 'store',
    apply: {
      add: (state, { n }) => add(state, n),
      later: (_state, { n }, { setTimer }) => setTimer('add', 1, n),
      give: (_state, { to, n }, { send }) => send(to, { type: 'take', n: -n }),
      draw: (state) => state.put('drawn', [Math.random(), Date.now()]),
      crash: (state) => state.get('missing').field,
    },
    onMessage: {
      take(state, { n }) {
        if (add(state, -n) < 0) throw refusal('LOW', { missing: -state.get('n') });
      },
    },
    onTimer: (state, { value }) => add(state, value),
    query: (state) => state.get('n') ?? 0,
    migrations: VERSION > 1 ? { 2: (state) => void add(state, 100) } : {},
  });
  const order = defineMachine({
    state: 'store',
    apply(state, { sku, n }, { call }) {
      state.put('order', { sku, n });
      call(sku, { type: 'take', n });
    },
    query: (_state, sku, { index, read }) => [read(sku, null), index('bySku').list([sku]).map(({ key }) => key)],
    indexes: { bySku: { of: 'order', by: ({ sku }) => [sku] } },
  });
  const kinds = { 'stock:': stock, 'order:': order };
  export default combineMachines({ name: 'shop', version: VERSION, transactions: true, kinds });`;

const TALLY = `
  export default defineMachine({
    name: 'tally',
    version: VERSION,
    codec: structured,
    init: () => new Map(),
    apply(counts, n, { key, setTimer }) {
      setTimer('double', 1);
      return counts.set(key, n).get(key);
    },
    onTimer: (counts, _timer, { key }) => counts.set(key, 2 * counts.get(key)),
    query: (counts, _query, { key }) => counts.get(key),
    migrations: VERSION > 1 ? { 2: (counts) => new Map([...counts].map(([key, n]) => [key, -n])) } : {},
  });`;

const TENANTS = `
  async function add(state, n) {
    state.put('n', (state.get('n') ?? 0) + n);
  }
  const kind = defineMachine({
    state: 'store',
    codec: structured,
    apply: {
      put(state, { name, value }, { enqueue }) {
        state.put(name, value);
        enqueue('mails', name);
      },
      promise: (state, { n }) => void add(state, n),
      ask: (_state, { to }, { send }) => send(to, { type: 'asked' }),
      later: (_state, { name, afterMs }, { setTimer }) => setTimer(name, afterMs),
    },
    onMessage: { asked: () => ({ type: 'answered' }), answered: (state) => state.put('end', 'answered') },
    onReturn: (state) => state.put('end', 'returned'),
    onTimer: (state, { name }) => state.put('rang', name === 'bad' ? state.get('missing').field : name),
    query(state, name) {
      if (name === 'secret') throw refusal('DENIED');
      return state.get(name) ?? null;
    },
    indexes: { byDue: { of: 'task', by: ({ due }) => [due] } },
  });
  export default combineMachines({ name: 'tenants', version: VERSION, transactions: 'partitioned', kinds: { '': kind } });`;

interface Stage {
  /** Opens the stage's directory with a version of the machine. */
  open(source: string, version: number, options?: object): Promise<Any>;
  load(source: string): Promise<Any>;
  testing: Any;
  /** The engine's package. */
  synod: ReleaseApi;
  home: string;
  /** True if only one of the two sides has the latest rules, which therefore never begin. */
  isMixed: boolean;
  warnings: string[];
}

/** Reads a subscription until it shows `wanted`. */
async function expectAnswer(answers: AsyncIterator<unknown>, wanted: unknown): Promise<void> {
  while (JSON.stringify((await answers.next()).value) !== JSON.stringify(wanted));
}

const untilRead = (cluster: Any, key: string, wanted: number): Promise<unknown> =>
  until(async () => (await cluster.read(key, null)) === wanted, WAIT_MS);

const WAIT_MS = 60_000;

const PROGRAMS: Readonly<Record<string, (stage: Stage) => Promise<void>>> = {
  async 'a store-backed machine'({ open, warnings }) {
    {
      await using shop = await open(SHOP, 1);
      for (const _ of [1, 2]) assert.equal(await shop.propose('stock:a', { type: 'add', n: 5 }, { id: 'once' }), 5);
      const page = shop.subscribe('order:page', 'stock:a', { signal: AbortSignal.timeout(WAIT_MS) });
      await expectAnswer(page, [5, []]);
      await shop.propose('order:1', { sku: 'stock:a', n: 2 });
      await expectAnswer(page, [3, ['order:1']]);
      // Only the index changes, and then only a key that the query has read.
      await shop.propose('order:1', { sku: 'stock:b', n: 0 });
      await expectAnswer(page, [3, []]);
      await shop.propose('stock:a', { type: 'later', n: 4 });
      await expectAnswer(page, [7, []]);
      await page.return();

      const refused = { machineCode: 'LOW', machineData: { missing: 2 } };
      await assert.rejects(shop.propose('order:2', { sku: 'stock:a', n: 9 }), refused);
      await shop.propose('stock:a', { type: 'give', to: 'stock:b', n: 6 });
      await untilRead(shop, 'stock:b', 6);
      const entries = ['stock:a', 'stock:b'].map((key) => [key, { type: 'add', n: 1 }]);
      assert.deepEqual(await shop.proposeAtomic(entries), [8, 7]);
      await shop.propose('stock:a', { type: 'draw' });
      await assert.rejects(shop.propose('stock:a', { type: 'crash' }), { code: 'ERR_SYNOD_MACHINE_BUG' });
      await until(() => warnings.some((text) => text.includes("reading 'field'")), WAIT_MS);
    }
    await using shop = await open(SHOP, 2);
    await untilRead(shop, 'stock:a', 108);
    assert.equal(await shop.index('bySku').count(), 1);
  },

  async 'a machine with a plain state'({ open }) {
    {
      await using tally = await open(TALLY, 1, { shards: 2 });
      assert.equal(await tally.propose('a', 3), 3);
      await untilRead(tally, 'a', 6);
    }
    await using tally = await open(TALLY, 2, { shards: 2 });
    await untilRead(tally, 'a', -6);
  },

  async 'a partitioned machine'({ open, synod, home, isMixed, warnings }) {
    await using db = await open(TENANTS, 1, { shards: 2 });
    const putTask = (key: string, due: unknown) => db.propose(key, { type: 'put', name: 'task', value: { due } });
    const due = Temporal.Instant.from('2030-03-20T10:00Z');
    await putTask('{acme}ann', due);
    await db.backup(join(home, 'backup'));
    await putTask('{acme}bob', ['unsortable']);
    assert.equal(await db.index('byDue').count(['acme', null]), 1);
    await db.restorePartition('acme', join(home, 'backup'));
    assert.ok((await db.read('{acme}ann', 'task')).due.equals(due));
    assert.equal(await db.index('byDue').count(['acme']), 1);
    await until(async () => (await synod.queue(db, 'mails').status()).waiting === (isMixed ? 2 : 1), WAIT_MS);
    await assert.rejects(db.read('{acme}ann', 'secret'), { machineCode: 'DENIED' });

    const promised = db.propose('{acme}ann', { type: 'promise', n: 1 });
    await (isMixed ? promised : assert.rejects(promised, { code: 'ERR_SYNOD_MACHINE_BUG' }));
    await db.propose('{acme}ann', { type: 'ask', to: 'bob' });
    await until(async () => (await db.read('{acme}ann', 'end')) === (isMixed ? 'answered' : 'returned'), WAIT_MS);

    for (const name of ['bad', 'good']) await db.propose('{acme}ann', { type: 'later', name, afterMs: 1 });
    await until(async () => (await db.read('{acme}ann', 'rang')) === 'good', WAIT_MS);
    await until(() => warnings.some((text) => text.includes("reading 'field'")), WAIT_MS);
  },

  async 'the tools for tests'({ load, testing }) {
    const machine = await load(SHOP);
    const call = ({ pick }: Any) =>
      pick([
        ['stock:a', { type: pick(['add', 'later', 'draw']), n: 2 }],
        ['order:1', { sku: 'stock:a', n: 3 }],
      ]);
    const invariant = (state: Any) => (state.get('n') ?? 0) >= 0;
    const { commands, rejected } = await testing.simulate(machine, { seeds: 5, call, invariant });
    assert.ok(rejected > 0 && rejected < commands);
    await using shop = await testing.openTestCluster({ machine });
    assert.equal(await shop.propose('stock:a', { type: 'add', n: 5 }), 5);
  },
};

export const FOREIGN_PROGRAMS: readonly string[] = Object.keys(PROGRAMS);

export async function runForeignMachine(program: string, engineCheckout: string, machineCheckout: string) {
  const urlOf = (checkout: string, entry = ''): string =>
    pathToFileURL(join(checkout, 'dist/src', entry, 'index.js')).href;
  const home = mkdtempSync(join(tmpdir(), 'synod-foreign-'));
  const save = (source: string, version: number): string => {
    const path = join(home, `machine-${version}.mjs`);
    const head = `import { combineMachines, defineMachine, refusal, structured } from '${urlOf(machineCheckout)}';`;
    writeFileSync(path, `${head}\nconst VERSION = ${version};${source}`);
    return path;
  };
  const warnings: string[] = [];
  const warn = (_fields: object, text: string): void => void warnings.push(text);
  const common = { directory: join(home, 'data'), logger: { debug() {}, info() {}, warn, error: warn } };
  const synod = await loadRelease(engineCheckout);
  const { openCluster }: Any = synod;
  const isMixed = (await latestRulesOf(engineCheckout)) !== (await latestRulesOf(machineCheckout));
  try {
    await PROGRAMS[program]({
      open: (source, version, options) => openCluster({ ...common, ...options, machine: save(source, version) }),
      load: async (source) => (await import(pathToFileURL(save(source, 1)).href)).default,
      testing: await import(urlOf(engineCheckout, 'testing')),
      ...{ synod, home, isMixed, warnings },
    });
    assert.deepEqual(
      warnings.filter((text) => /differ|diverge/.test(text)),
      [],
    );
  } finally {
    rmSync(home, { recursive: true, force: true });
  }
}
