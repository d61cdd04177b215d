/**
 * The cost of a message between two shards, on three durable replicas.
 *
 *   CPU       of the process, per transfer with its delivery and trim, and per command on one key
 *   latency   on an idle cluster, from `propose` until the receiver's shard has applied the message, and of `propose` alone
 */
import { setTimeout as delay } from 'node:timers/promises';
import { Histogram } from '../../../src/base/histogram.ts';
import { kv, type Machine, openCluster } from '../../../src/index.ts';
import type { Context } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';
import { sampleRate } from '../../harness/sampling.ts';
import { PromiseLoad } from '../../loads/promise-load.ts';

const CALLERS = 4096;
const ROUNDS = 5;
const WALLETS = 1000;
const TIMED_CALLS = 300;

const SOURCE = `import { defineMachine } from '${new URL('../../../src/index.js', import.meta.url)}';
  const add = (state, amount) => state.put('balance', (state.get('balance') ?? 0) + amount);
  export default defineMachine({ state: 'store', query: (state) => state.get('balance') ?? 0, apply: {
    deposit: (state, { amount }) => add(state, amount),
    pay(state, { to, amount }, { send }) { add(state, -amount); send(to, { type: 'deposit', amount }); },
  } });`;

type Wallets = Awaited<ReturnType<typeof openCluster<Machine<unknown, unknown, unknown>>>>;

const median = (values: number[]): number => values.sort((a, b) => a - b)[values.length >> 1];

export async function messages({ scratch, settings }: Context): Promise<Figures> {
  const machine = `data:text/javascript,${encodeURIComponent(SOURCE)}`;
  await using cluster: Wallets = await openCluster<Machine<unknown, unknown, unknown>>({
    directory: scratch(),
    shards: 2,
    machine,
  });
  const names = Array.from({ length: 4 * WALLETS }, (_, i) => `wallet-${i}`);
  const keys = [0, 1].map((shard) => names.filter((name) => cluster.shardOf(name) === shard).slice(0, WALLETS));
  let turn = 0;
  const keyOf = (offset: number): string => keys[(turn + offset) & 1][(turn >> 1) % WALLETS];
  const loads = [() => ({ type: 'deposit', amount: 1 }), () => ({ type: 'pay', to: keyOf(1), amount: 1 })].map(
    (command) => () => {
      turn += 1;
      return cluster.propose(keyOf(0), command());
    },
  );
  const [single, transfers] = loads.map(() => ({ rates: [] as number[], cpuUs: [] as number[] }));
  for (let round = settings.smoke ? ROUNDS : -1; round <= ROUNDS; round++) {
    for (const [i, figures] of [single, transfers].entries()) {
      const { rate, cpuUs } = await measure(cluster, loads[i], (1000 * settings.seconds) / ROUNDS);
      if (round <= 0) continue;
      figures.rates.push(rate);
      figures.cpuUs.push(cpuUs);
    }
  }
  const { proposeMs, deliveryMs } = await latencies(cluster, keys[0][0], keys[1][0], settings.smoke ? 3 : TIMED_CALLS);
  const [transferUs, commandUs] = [median(transfers.cpuUs), median(single.cpuUs)];
  return {
    ...{ operation: 'transfers', opsPerSecond: median(transfers.rates), commandsPerSecond: median(single.rates) },
    ...{ transferCpuUs: transferUs, commandCpuUs: commandUs, cpuOfCommand: transferUs / commandUs },
    ...{ deliveryMs, proposeMs, latencyOfPropose: deliveryMs / proposeMs },
  };
}

/** Runs a load for `ms` milliseconds, and then until its messages have been delivered and trimmed. */
async function measure(cluster: Wallets, call: () => Promise<unknown>, ms: number) {
  const load = new PromiseLoad(call, CALLERS, new Histogram());
  const before = process.cpuUsage();
  const rate = await sampleRate(async () => {
    load.start();
    await delay(ms);
    await load.stop();
    if (load.error !== undefined) throw load.error;
    const replicas = () => cluster.status().shards.flatMap((shard) => shard.replicas);
    while (replicas().some(({ messages }) => messages?.pending !== 0)) await delay(1);
    return load.completed;
  }, 0);
  const { user, system } = process.cpuUsage(before);
  return { rate, cpuUs: (user + system) / load.completed };
}

/** A watch on the receiver's balance shows the delivery, so its own latency counts too. */
async function latencies(cluster: Wallets, from: string, to: string, count: number) {
  const stop = new AbortController();
  const changes = kv(cluster, { machineValues: true })
    .watch({ key: `{${to}}balance` }, { signal: stop.signal })
    [Symbol.asyncIterator]();
  const [proposals, deliveries]: number[][] = [[], []];
  for (let i = 0; i < count; i++) {
    const changed = changes.next();
    await delay(2);
    let start = performance.now();
    await cluster.propose(from, { type: 'deposit', amount: 1 });
    proposals.push(performance.now() - start);
    await delay(2);
    start = performance.now();
    await Promise.all([cluster.propose(from, { type: 'pay', to, amount: 1 }), changed]);
    deliveries.push(performance.now() - start);
  }
  await changes.return?.(undefined);
  stop.abort();
  return { proposeMs: median(proposals), deliveryMs: median(deliveries) };
}
