/**
 * The cost of calls between keys, in CPU time of a process with three replicas in memory.
 *
 *   call-pgbench         pgbench's transaction by `context.call`, against `proposeAtomic`; the target is at most 1.25
 *   call-unused          a command, a transaction and a query that reach no other key, against `--base`
 *   call-keys            a command and a query with ten times the keys, per key; the target is at most 1.5
 *   call-subscriptions   writes alone, against writes beside idle subscriptions that read other keys; at least 0.8
 */
import { Prng } from '../../../src/base/prng.ts';
import type { Machine, MachineHandle } from '../../../src/index.ts';
import { compareCpuTimes, type Loads, type Pair } from '../../harness/cpu-rounds.ts';
import type { BenchCase, Context } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';
import { type Version, versionsOf } from '../calls/setup.ts';

const CALLERS = 250;
const CALLS_EACH = 20;
const [ACCOUNTS, TELLERS, BRANCHES] = [30_000, 100, 10];
const FEW_KEYS = 1000;
const [SUBSCRIPTIONS, KEYS_EACH] = [1000, 20];
/** The writes of one turn must outlast the longest pause of the subscriptions' feed. */
const SUBSCRIPTION_BATCHES = 10;

export function nestedCallCases(): BenchCase[] {
  return Object.entries({ pgbench, unused, keys, subscriptions }).map(([name, run]) => ({
    suite: 'transfers',
    name: `call-${name}`,
    times: 6,
    run,
  }));
}

type Bank = MachineHandle<Machine<unknown, unknown, unknown>> & AsyncDisposable;

async function openBank({ build, dist }: Version): Promise<Bank> {
  const source = `import { defineMachine } from ${JSON.stringify(new URL('src/index.js', dist))};
    const balanceOf = (state) => state.get('balance') ?? 0;
    const visit = (at, type, { prefix, count }) => {
      let sum = 0;
      for (let i = 0; i < count; i++) sum += at(prefix + i, { type, delta: 1 });
      return sum;
    };
    export default defineMachine({
      name: 'bank', state: 'store', transactions: true,
      apply: {
        add(state, { delta }) {
          const balance = balanceOf(state) + delta;
          state.put('balance', balance);
          return balance;
        },
        log: (state, { row }) => state.put('row', row),
        pay(state, { keys, delta }, { call }) {
          state.put('row', [...keys, delta]);
          return keys.map((key) => call(key, { type: 'add', delta }))[0];
        },
        all: (_state, command, { call }) => visit(call, 'add', command),
      },
      query: { balance: balanceOf, all: (_state, query, { read }) => visit(read, 'balance', query) },
    });`;
  const machine = `data:text/javascript,${encodeURIComponent(source)}`;
  const options = { durability: 'memory', replicas: 3, shards: 1, spinUs: 0, timeoutMs: 0 } as const;
  return await build.openCluster<Machine<unknown, unknown, unknown>>({ ...options, machine });
}

/** Returns a load in which each of many callers makes some calls, one after the other. */
function concurrently({ settings }: Context, call: () => Promise<unknown>): () => Promise<number> {
  const each = settings.smoke ? 1 : CALLS_EACH;
  const caller = async (): Promise<void> => {
    for (let i = 0; i < each; i++) await call();
  };
  return async () => each * (await Promise.all(Array.from({ length: CALLERS }, caller))).length;
}

/** Returns the calls of a bank, which draw their keys and amounts. */
function callsOf(bank: Bank, { settings }: Context) {
  const prng = new Prng(settings.seed);
  const account = (): string => `a${prng.range(0, ACCOUNTS)}`;
  const draw = () => ({
    keys: [account(), `t${prng.range(0, TELLERS)}`, `b${prng.range(0, BRANCHES)}`],
    delta: prng.range(0, 999),
  });
  let rows = 0;
  return {
    command: () => bank.propose(account(), { type: 'add', delta: 1 }),
    query: () => bank.read(account(), { type: 'balance' }),
    call: () => bank.propose(`h${rows++}`, { type: 'pay', ...draw() }),
    atomic() {
      const { keys, delta } = draw();
      const changes = keys.map((key) => [key, { type: 'add', delta }] as const);
      return bank.proposeAtomic([...changes, [`h${rows++}`, { type: 'log', row: [...keys, delta] }]]);
    },
  };
}

async function pgbench(context: Context): Promise<Figures> {
  const [own] = await versionsOf(context.settings);
  await using bank = await openBank(own);
  const { call, atomic } = callsOf(bank, context);
  const loads = { call: concurrently(context, call), atomic: concurrently(context, atomic) };
  const figures = await compareCpuTimes(loads, [['call', 'atomic']], context.settings);
  const sumOf = (prefix: string, count: number) => bank.read('sum', { type: 'all', prefix, count });
  const sums = await Promise.all([sumOf('a', ACCOUNTS), sumOf('t', TELLERS), sumOf('b', BRANCHES)]);
  if (new Set(sums).size > 1) throw new Error(`The accounts, tellers and branches have different sums: ${sums}.`);
  return figures;
}

async function unused(context: Context): Promise<Figures> {
  const [own, earlier] = await versionsOf(context.settings);
  await using bank = await openBank(own);
  await using base = earlier && (await openBank(earlier));
  const [ours, theirs] = [callsOf(bank, context), base && callsOf(base, context)];
  const loads: Loads = {};
  const pairs: Pair[] = [];
  for (const name of ['command', 'atomic', 'query'] as const) {
    loads[name] = concurrently(context, ours[name]);
    loads[`${name}Base`] = theirs && concurrently(context, theirs[name]);
    pairs.push([name, `${name}Base`]);
  }
  return await compareCpuTimes(loads, pairs, context.settings);
}

async function keys({ settings }: Context): Promise<Figures> {
  const [own] = await versionsOf(settings);
  await using bank = await openBank(own);
  const few = settings.smoke ? 10 : FEW_KEYS;
  const visiting = (method: 'propose' | 'read', count: number) => async (): Promise<number> => {
    await bank[method]('all', { type: 'all', prefix: 'a', count });
    return count;
  };
  const loads = {
    command: visiting('propose', few),
    tenfoldCommand: visiting('propose', 10 * few),
    query: visiting('read', few),
    tenfoldQuery: visiting('read', 10 * few),
  };
  const pairs: Pair[] = [
    ['tenfoldCommand', 'command'],
    ['tenfoldQuery', 'query'],
  ];
  return await compareCpuTimes(loads, pairs, settings);
}

async function subscriptions(context: Context): Promise<Figures> {
  const { settings } = context;
  const [own] = await versionsOf(settings);
  await using alone = await openBank(own);
  await using followed = await openBank(own);
  // Their keys lie among those that are written, so that no range separates them.
  const idle = Array.from({ length: settings.smoke ? 20 : SUBSCRIPTIONS }, (_, n) =>
    followed.subscribe(`view${n}`, { type: 'all', prefix: `a${n * 29}-`, count: KEYS_EACH }),
  );
  await Promise.all(idle.map((one) => one.next()));
  const [last, ...others] = idle;
  const woken = Promise.any(others.map((one) => one.next()));
  const writing = (bank: Bank, finish: () => Promise<unknown>) => {
    const batch = concurrently(context, callsOf(bank, context).command);
    return async (): Promise<number> => {
      let count = 0;
      for (let i = 0; i < (settings.smoke ? 1 : SUBSCRIPTION_BATCHES); i++) count += await batch();
      await finish();
      return count;
    };
  };
  // One subscription gets a change after each turn, so that the feed has read all writes of that turn.
  const drain = () => Promise.all([last.next(), followed.propose('a0-0', { type: 'add', delta: 1 })]);
  const loads = { alone: writing(alone, async () => {}), beside: writing(followed, drain) };
  const figures = await compareCpuTimes(loads, [['alone', 'beside']], settings, 8);
  await Promise.all(idle.map((one) => one.return?.()));
  if ((await woken).done !== true) throw new Error('An idle subscription has got an answer.');
  return figures;
}
