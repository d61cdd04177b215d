/** Tests the reads of updates and transactions at a node whose replica lags. */
import { setImmediate as turn } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { json } from '../../../src/api/codecs/codecs.ts';
import type { CallOptions, ReadOptions } from '../../../src/api/options.ts';
import { Prng } from '../../../src/base/prng.ts';
import { Attempts } from '../../../src/store/attempts.ts';
import { KeyTurn } from '../../../src/store/key-turn.ts';
import { KvCalls } from '../../../src/store/kv-calls.ts';
import { kv } from '../../../src/store/open.ts';
import { lock } from '../../../src/store/recipes/lock.ts';
import { tooLarge } from '../../../src/wire/command-size.ts';
import { KV_CHANGES } from '../../../src/wire/kv/layout.ts';
import { AppendHistory, appendByTransaction, appendByUpdate } from '../../support/append-history.ts';
import { codeOf } from '../../support/code-of.ts';
import { KvCluster, KvProcess } from '../../support/kv-cluster.ts';
import { until } from '../../support/until.ts';

const COMMAND_BYTES_MAX = 10_000;

class LoggedCluster extends KvCluster {
  readonly log: Uint8Array[] = [];

  override apply(key: string, command: Uint8Array): Uint8Array {
    this.log.push(command.slice());
    return super.apply(key, command);
  }
}

/** A node whose replica catches up only for its own commands and linearizable reads. */
class LaggingNode extends KvProcess {
  isInTouch = true;
  /** A letter for each call: Write, Linearizable read, session read, or linearizable search of the History. */
  steps = '';
  readonly #log: Uint8Array[];
  readonly #replica = new KvCluster();
  #applied = 0;

  constructor(cluster: LoggedCluster) {
    super(cluster);
    this.#log = cluster.log;
  }

  prefersLocalRead(): boolean {
    return this.isInTouch;
  }

  #catchUp(): void {
    while (this.#applied < this.#log.length) this.#replica.apply('n', this.#log[this.#applied++]);
  }

  override async propose(key: string, command: Uint8Array, options?: CallOptions): Promise<Uint8Array> {
    this.steps += 'W';
    if (command.length > COMMAND_BYTES_MAX) throw tooLarge(command.length, COMMAND_BYTES_MAX);
    return super.propose(key, command, options).finally(() => this.#catchUp());
  }

  override async read(key: string, query: Uint8Array, options: ReadOptions = {}): Promise<Uint8Array> {
    const isLocal = options.consistency === 'session';
    this.steps += isLocal ? 's' : query[0] === KV_CHANGES ? 'H' : 'L';
    if (!isLocal) await super.read(key, query, options).then(() => this.#catchUp());
    return this.#replica.query(key, query);
  }
}

/** The node's replica has the value `before` of the key 'n', and the cluster has `after`. */
async function lagging(before: string, after = before) {
  const cluster = new LoggedCluster();
  const [node, elsewhere] = [new LaggingNode(cluster), cluster.process()];
  await kv(node).put('n', before);
  if (after !== before) await kv(elsewhere).put('n', after);
  node.steps = '';
  return { node, elsewhere, store: kv<number>(node, { codec: json }), other: kv<number>(elsewhere, { codec: json }) };
}

const add = (n = 0): number => n + 1;
const take = (left = 0): number => {
  if (left === 0) throw new Error('sold out');
  return left - 1;
};
const LIMITS = [undefined, { timeout: 60_000 }, { signal: new AbortController().signal }];

const test = suite('store: updates and transactions at a lagging node');

test('an update that finds the current value in its replica waits only for its write', async () => {
  for (const options of LIMITS) {
    const { node, store } = await lagging('1');
    assert.equal([(await store.update('n', add, options)).value, node.steps], [2, 'sW']);
  }
});

test('an update that has met an outdated value reads linearizably, also if it left that value unchanged', async () => {
  for (const [change, value] of [
    [add, 6],
    [(n = 0) => n, 5],
  ] as const) {
    const { node, store } = await lagging('1', '5');
    assert.equal([(await store.update('n', change)).value, node.steps], [value, 'sWLW']);
  }
});

test('the conflict with a local read counts towards no turn, and later conflicts do', async () => {
  for (const [conflicts, steps] of [
    [1, 'sWLWLW'],
    [2, 'sWLWLWWLWW'],
  ] as const) {
    const { node, store, other } = await lagging('1', '5');
    let runs = 0;
    await store.update('n', (n) => {
      if (++runs > 1 && runs <= 1 + conflicts) void other.increment('n');
      return add(n);
    });
    assert.is(node.steps, steps);
  }
});

test('the updates of one handle keep their order, although another node has stored the result of the first', async () => {
  for (const apartBy of [undefined, turn]) {
    const { store } = await lagging('5', '6');
    const calls: Promise<{ value: number }>[] = [];
    for (let i = 0; i < 4; i++) {
      calls.push(store.update('n', add));
      if (apartBy !== undefined) await apartBy();
    }
    assert.equal(
      (await Promise.all(calls)).map(({ value }) => value),
      [7, 8, 9, 10],
    );
  }
});

test('after an outdated local read, the updates that have waited leave together, and each runs once', async () => {
  const { node, store } = await lagging('1', '5');
  let runs = 0;
  const runsAtAnswers = await Promise.all(
    Array.from({ length: 100 }, () => store.update('n', (n) => ++runs && add(n)).then(() => runs)),
  );
  assert.equal([runsAtAnswers[0], runs, node.steps], [101, 101, `sLWL${'W'.repeat(100)}`]);
});

test('further updates follow as soon as a read has confirmed the local one', async () => {
  const { store } = await lagging('1');
  let runs = 0;
  const calls = [0, 1, 2].map(() => store.update('n', (n) => ++runs && add(n)).then(() => runs));
  assert.equal(await Promise.all(calls), [3, 3, 3]);
});

test('an update that fails before its write does not pass its local read on', async () => {
  const { node, store } = await lagging('1', '5');
  const seen: unknown[] = [];
  const calls = [store.update('n', add, { ttlMs: -1 }), store.update('n', (n) => seen.push(n))];
  assert.equal([await Promise.all(calls.map(codeOf)), seen, node.steps], [['ERR_SYNOD_CONFIG', 'none'], [5], 'sLLW']);
});

test('an update that meets the turn of another handle waits for its own at once', async () => {
  const { node, elsewhere, store } = await lagging('1');
  const calls = KvCalls.of(elsewhere);
  const taken = new KeyTurn(calls, new Attempts(calls, undefined), ['n']);
  await taken.claim();
  const updated = store.update('n', add);
  await until(() => node.steps.length >= 3);
  await taken.end();
  await updated;
  assert.match(node.steps, /^sWW+LWW$/);
});

test('a local value confirms no throw, decoding error or oversized command', async () => {
  const repeat = (length = 0): number => 'x'.repeat(length) as never;
  for (const options of LIMITS)
    for (const [failing, working, change, code] of [
      ['0', '3', take, 'Error: sold out'],
      ['{', '3', add, 'ERR_SYNOD_VALUE'],
      [`${COMMAND_BYTES_MAX}`, '3', repeat, 'ERR_SYNOD_PAYLOAD_TOO_LARGE'],
    ] as const) {
      assert.is(await codeOf((await lagging(failing, working)).store.update('n', change, options)), 'none');
      assert.is(await codeOf((await lagging(working, failing)).store.update('n', change, options)), code);
    }
});

test('a throw for a value that proves to be current does not run the function again', async () => {
  const { node, store } = await lagging('0');
  let runs = 0;
  const code = await codeOf(store.update('n', (n) => ++runs && take(n)));
  assert.equal([code, runs, node.steps], ['Error: sold out', 1, 'sL']);
});

test('a throw keeps its place before a later update of the same handle', async () => {
  const { node, store } = await lagging('0');
  const read = node.read.bind(node);
  node.read = async (key, query, options) => {
    if (options?.consistency === undefined) await turn();
    return read(key, query, options);
  };
  const codes = await Promise.all([store.update('n', take), store.update('n', add)].map(codeOf));
  assert.equal([codes, (await store.get('n'))?.value], [['Error: sold out', 'none'], 1]);
});

test('a refused write does not hide the throw for the current value', async () => {
  for (const [after, code] of [
    [0, 'Error: sold out'],
    [2, 'ERR_SYNOD_LOST'],
  ] as const) {
    const { node, store, other } = await lagging('3');
    const held = await lock(node, 'guard');
    await held.release();
    await other.put('n', after);
    assert.is(await codeOf(store.update('n', take, { held })), code);
  }
});

test('an update with an unknown outcome is not repeated after a local read', async () => {
  const { node, store } = await lagging('1');
  node.lostAnswers = 1;
  assert.equal([await codeOf(store.update('n', add)), node.steps], ['ERR_SYNOD_OUTCOME_UNKNOWN', 'sW']);
});

test('a node that is out of touch reads linearizably', async () => {
  const { node, store } = await lagging('1');
  node.isInTouch = false;
  await store.update('n', add);
  await store.transaction(async (tx) => [await tx.get('a'), await tx.get('b')]);
  assert.is(node.steps, 'LWLL');
});

test('a transaction waits for one confirmation, which its later reads reflect', async () => {
  for (const options of LIMITS) {
    const { node, store } = await lagging('1', '5');
    const seen = await store.transaction(
      async (tx) => [await tx.get('a'), await tx.get('b'), await tx.get('n')],
      options,
    );
    assert.equal([seen[2]?.value, node.steps], [5, 'Lss']);
  }
});

test('the reads of a transaction are linearizable until one has been answered', async () => {
  const { node, store } = await lagging('1', '5');
  const seen = await store.transaction(async (tx) => {
    const [, entry] = await Promise.all([tx.get('a'), tx.get('n')]);
    await tx.get('b');
    return entry?.value;
  });
  assert.equal([seen, node.steps], [5, 'LLs']);
});

test('each attempt of a transaction has its own confirmation', async () => {
  const { node, store, other } = await lagging('1');
  let runs = 0;
  await store.transaction(async (tx) => {
    await tx.get('a');
    if (++runs === 1) await other.put('n', 5);
    tx.put('n', add((await tx.get('n'))?.value));
  });
  assert.equal([node.steps, (await store.get('n'))?.value], ['LsWLsW', 6]);
});

test('a large transaction searches the history linearizably', async () => {
  const { node, store } = await lagging('1');
  await store.transaction(async (tx) => {
    for (let i = 0; i < 40; i++) await tx.get(`seat/${i}`);
    await store.put('n', 2);
    await tx.get('n');
  });
  assert.is(node.steps, `L${'s'.repeat(39)}WsH`);
});

test('a later read of a key whose date has passed is repeated linearizably', async () => {
  const { now } = Date;
  for (const options of LIMITS)
    for (const value of [1, 1234]) {
      const { node, store } = await lagging('1');
      await store.put('past', value, { expiresAt: now() + 600_000 });
      await store.put('future', value, { expiresAt: now() + 1_800_000 });
      await store.put('timed', value, { ttlMs: 600_000 });
      node.steps = '';
      Date.now = () => now() + 1_200_000;
      try {
        await store.transaction(async (tx) => {
          for (const key of ['n', 'future', 'timed', 'past']) await tx.get(key);
        }, options);
      } finally {
        Date.now = now;
      }
      assert.is(node.steps, 'LsssL');
    }
});

test('a later read is linearizable if only that fits into a query', async () => {
  const key = 'k'.repeat(600);
  for (const options of LIMITS) {
    const { node, store } = await lagging('1');
    await store.put(key, 2);
    const read = node.read.bind(node);
    node.read = (route, query, limits) =>
      query.length > 1024 ? Promise.reject(tooLarge(query.length, 1024)) : read(route, query, limits);
    const entry = await store.transaction((tx) => tx.get('n').then(() => tx.get(key)), options);
    assert.is(entry?.value, 2);
  }
});

test('the appends of three lagging nodes are linearizable, and a refusal sees every earlier one', async () => {
  for (const seed of [1, 2, 3, 4]) {
    const [prng, cluster, history] = [new Prng(seed), new LoggedCluster(), new AppendHistory()];
    const stores = [0, 1, 2].map(() => kv(new LaggingNode(cluster)));
    let latest = '';
    const show = (old = ''): never => {
      throw old;
    };
    const caller = async (id: number): Promise<void> => {
      for (let round = 0; round < 10; round++) {
        const [store, item, before] = [prng.pick(stores), `${id}.${round}`, latest];
        for (let pause = prng.range(0, 6); pause > 0; pause--) await turn();
        if (prng.chance(0.3)) {
          const shown: string = await store.update('k', show).catch((old) => old);
          assert.ok(shown.startsWith(before), `seed ${seed}: ${shown} after ${before}`);
          continue;
        }
        history.begin(item);
        const result = await prng.pick([appendByUpdate, appendByUpdate, appendByTransaction])(store, 'k', item);
        history.acknowledge(item, result);
        if (result.value.length > latest.length) latest = result.value;
      }
    };
    await Promise.all(Array.from({ length: 2 * seed }, (_, id) => caller(id)));
    assert.is(history.violation((await stores[0].get('k'))?.value ?? ''), undefined, `seed ${seed}`);
  }
});

test.run();
