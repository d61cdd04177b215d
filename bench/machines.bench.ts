/**
 * User machines on three durable replicas: transfers between 100,000 accounts by 4,096 callers.
 *
 *   ledger-plain   the accounts are a Map in the worker's heap
 *   ledger-store   the accounts are kv keys; each transfer reads two and writes two
 */
import { Histogram } from '../src/base/histogram.ts';
import { type Machine, openCluster } from '../src/index.ts';
import { type BenchCase, type Context, type Subject, windowed } from './harness.ts';
import { PromiseLoad } from './promise-load.ts';

const ACCOUNTS = 100_000;
const CALLERS = 4096;
const WINDOW_MS = 200;

const LEDGERS = {
  plain: `init: () => new Map(), query: (s, name) => s.get(name) ?? 0,
    apply(s, { from, to, amount }) { s.set(from, (s.get(from) ?? 0) - amount).set(to, (s.get(to) ?? 0) + amount); return s.get(from); }`,
  store: `state: 'store', query: (s, name) => s.get(name) ?? 0,
    apply(s, { from, to, amount }) { const left = (s.get(from) ?? 0) - amount; s.put(from, left); s.put(to, (s.get(to) ?? 0) + amount); return left; }`,
};

export function machinesCases(): BenchCase[] {
  return Object.entries(LEDGERS).map(([kind, fields]) =>
    windowed('machines', `ledger-${kind}`, (context) => transfers(fields, context)),
  );
}

async function transfers(fields: string, { scratch }: Context): Promise<Subject> {
  const entry = new URL('../src/index.js', import.meta.url).href;
  const source = `import { defineMachine } from '${entry}'; export default defineMachine({ ${fields} });`;
  const machine = `data:text/javascript,${encodeURIComponent(source)}`;
  const cluster = await openCluster<Machine<object, string, number>>({ directory: scratch(), shards: 1, machine });
  const names = Array.from({ length: ACCOUNTS }, (_, i) => `account-${i}`);
  let turn = 0;
  const call = (): Promise<number> => {
    turn += 1;
    return cluster.propose('bank', { from: names[turn % ACCOUNTS], to: names[(turn * 7919) % ACCOUNTS], amount: 1 });
  };
  const latency = new Histogram();
  const load = new PromiseLoad(call, CALLERS, latency);
  load.start();
  return {
    operation: 'transfers',
    isAsync: true,
    latency,
    window: () => load.window(WINDOW_MS),
    close: () => load.stop().then(() => cluster.close()),
  };
}
