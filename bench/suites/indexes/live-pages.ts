/** "My orders" as live pages: each user subscribes to a page of an index, on a cluster in memory with one replica. */
import type { Machine } from '../../../src/index.ts';
import type { Version } from '../calls/setup.ts';
import { BATCH, PAGE } from './orders.ts';

export interface LivePages extends AsyncDisposable {
  /** Changes an order of one user, and waits for the new answer of that user's page. Returns 1. */
  changeOne(): Promise<number>;
  /** Changes BATCH orders whose entries lie between those of the pages, and returns their number. */
  changeOthers(): Promise<number>;
  /** The times from the calls of `changeOne` to their answers. */
  readonly answerMs: number[];
  /** Returns the number of queries that the pages have run. */
  queries(): Promise<number>;
}

function machineOf(dist: URL): string {
  const source = `import { combineMachines, defineMachine } from ${JSON.stringify(new URL('src/index.js', dist))};
    let queries = 0;
    const order = defineMachine({ state: 'store', apply: (state, order) => state.put('order', order), query() {},
      indexes: { byUser: { of: 'order', by: (order) => [order.user, order.at] } } });
    const page = defineMachine({ state: 'store', apply: {},
      query: (_state, user, { index }) => (queries++, index('byUser').list([user], { limit: ${PAGE} })) });
    const meter = defineMachine({ state: 'store', apply: {}, query: () => queries });
    export default combineMachines({ name: 'shop', version: 1, transactions: true, kinds: { 'order:': order, 'page:': page, meter } });`;
  return `data:text/javascript,${encodeURIComponent(source)}`;
}

/** Opens `count` pages with one order each, and stores `others` orders of users without a page. */
export async function openLivePages({ build, dist }: Version, count: number, others = 0): Promise<LivePages> {
  const options = { durability: 'memory', replicas: 1, workers: 1, spinUs: 0, timeoutMs: 0 } as const;
  const cluster = await build.openCluster<Machine<unknown, unknown, unknown>>({ ...options, machine: machineOf(dist) });
  let turn = 0;
  const own = (n: number): [string, object] => [`order:${n}`, { user: `user-${n}`, at: ++turn }];
  const other = (n: number): [string, object] => [`order:other-${n}`, { user: `user-${n}-other`, at: ++turn }];
  const listeners = new Array<(error?: unknown) => void>(count);
  const nextAnswer = (n: number): Promise<void> =>
    new Promise((resolve, reject) => {
      listeners[n] = (error) => (error === undefined ? resolve() : reject(error));
    });
  const follow = async (n: number): Promise<void> => {
    for await (const _page of cluster.subscribe(`page:${n}`, `user-${n}`)) listeners[n]();
  };
  const numbers = Array.from({ length: count }, (_, n) => n);
  try {
    await cluster.proposeMany([...numbers.map(own), ...Array.from({ length: others }, (_, n) => other(n))]);
    const answers = numbers.map(nextAnswer);
    for (const n of numbers) follow(n).catch((error: unknown) => listeners[n](error));
    await Promise.all(answers);
  } catch (error) {
    await cluster.close();
    throw error;
  }
  const answerMs: number[] = [];
  return {
    answerMs,
    async changeOne() {
      const [n, startMs] = [(turn * 7919) % count, performance.now()];
      await Promise.all([nextAnswer(n), cluster.propose(...own(n))]);
      answerMs.push(performance.now() - startMs);
      return 1;
    },
    changeOthers: async () =>
      (await cluster.proposeMany(Array.from({ length: BATCH }, () => other((turn * 7919) % others)))).length,
    queries: () => cluster.read('meter', null) as Promise<number>,
    [Symbol.asyncDispose]: () => cluster.close(),
  };
}
