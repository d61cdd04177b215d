/** The process of one node, or of a remote client. It makes calls on request. */
import { setTimeout as pause } from 'node:timers/promises';
import type { NodeOptions } from '../../../src/index.ts';
import { sampleRate, WINDOW_MS } from '../../harness/sampling.ts';
import { openEmbeddedNode } from '../../loads/embedded-node.ts';
import { serveTasks } from '../../loads/instance-process.ts';

export type Call = 'command' | 'query' | 'put';

export interface MemberPlan {
  /** The URL of a build's folder. */
  dist: string;
  call: Call;
  /** The index after the last node's stands for a remote client. */
  index: number;
  ports: number[];
  clientPorts: number[];
  directory: string;
  options: NodeOptions;
  costMs: number;
  valueBytes: number;
}

/** The calls per second that were made, and those that ended in each way. */
export interface Rates {
  offered: number;
  served: number;
  unknown: number;
}

const HOST = '127.0.0.1';
const READY_MS_MAX = 120_000;
const KEYS = 1000;
const ARRIVAL_MS = 2;
/** The most calls between two iterations of the event loop, which must also deliver their outcomes. */
const ARRIVALS_MAX = 4096;

/** The cost is a sleep, so each node behaves as if it had a core of its own. */
function costlyMachine({ dist, costMs }: MemberPlan): string {
  const source = `import { defineMachine } from ${JSON.stringify(new URL('src/index.js', dist))};
    const cell = new Int32Array(new SharedArrayBuffer(4));
    const work = () => Atomics.wait(cell, 0, 0, ${costMs});
    export default defineMachine({
      name: 'costly',
      version: 1,
      state: 'store',
      apply: (state) => (work(), state.put('count', (state.get('count') ?? 0) + 1)),
      query: (state) => (work(), state.get('count') ?? 0),
    });`;
  return `data:text/javascript,${encodeURIComponent(source)}`;
}

interface Handle {
  propose(key: string, command: object, options: object): Promise<unknown>;
  read(key: string, query: object, options: object): Promise<unknown>;
  status?(): { shards: readonly { ballot: number }[]; workers: readonly unknown[]; pacedBy?: number[] };
}

async function open(plan: MemberPlan): Promise<{ handle: Handle; call(timeout: number): Promise<unknown> }> {
  const { dist, index, ports, clientPorts, options } = plan;
  let count = 0;
  const key = (): string => `user-${index}-${count++ % KEYS}`;
  if (index === ports.length) {
    const { openClient } = await import(new URL('src/client/index.js', dist).href);
    const handle: Handle = openClient({ url: clientPorts.map((port) => `http://${HOST}:${port}`) });
    return { handle, call: (timeout) => handle.propose(key(), {}, { timeout, id: `${count}` }) };
  }
  const { build, node } = await openEmbeddedNode(dist, plan, {
    client: { listen: `${HOST}:${clientPorts[index]}` },
    ...options,
    machine: plan.call === 'put' ? 'kv' : costlyMachine(plan),
  });
  const [handle, store, value] = [node as unknown as Handle, build.kv(node), 'v'.repeat(plan.valueBytes)];
  const calls = {
    command: (timeout: number) => handle.propose(key(), {}, { timeout }),
    query: (timeout: number) => handle.read(key(), {}, { timeout }),
    put: (timeout: number) => store.put(key(), value, { timeout }),
  };
  return { handle, call: calls[plan.call] };
}

/** Samples a growing count for `ms`, and then until `finish` has resolved. Returns its rate. */
function rateOf(count: () => number, ms: number, finish?: () => Promise<unknown>): Promise<number> {
  let counted = count();
  const takeCount = (): number => {
    const fresh = count() - counted;
    counted += fresh;
    return fresh;
  };
  const window = (): Promise<number> => pause(Math.min(ms, WINDOW_MS)).then(takeCount);
  return sampleRate(window, ms, finish && (() => finish().then(takeCount)));
}

const tasks = {
  workers: (): number => handle.status?.().workers.length ?? 1,
  ballots: (): string => String(handle.status?.().shards.map(({ ballot }) => ballot)),

  pacedBy: (): number[] => handle.status?.().pacedBy ?? [],

  /** Returns the milliseconds that a linearizable query takes. It waits until this node has applied its backlog. */
  async timeQuery(): Promise<number> {
    const start = performance.now();
    await handle.read('user-0', {}, { timeout: READY_MS_MAX });
    return performance.now() - start;
  },

  /** Returns once a call has succeeded, and so the backlog of an earlier load has gone. */
  async recover(): Promise<void> {
    while (
      !(await call(READY_MS_MAX).then(
        () => true,
        () => false,
      ))
    )
      await pause(WINDOW_MS);
  },

  /** Returns the calls per second with `inFlight` callers that each wait for their answer. */
  async saturate(inFlight: number, ms: number): Promise<number> {
    let [served, isOver] = [0, false];
    const callers = Array.from({ length: inFlight }, async () => {
      for (; !isOver; served++) await call(READY_MS_MAX);
    });
    const finish = (): Promise<unknown> => {
      isOver = true;
      return Promise.all(callers);
    };
    return rateOf(() => served, ms, finish).finally(finish);
  },

  /** Makes calls at a fixed rate, whatever their outcome. The rates are those of the second half of `ms`. */
  async offer(perSecond: number, ms: number, timeoutMs: number): Promise<Rates> {
    const counts = { offered: 0, served: 0, unknown: 0 };
    let [open, isOver] = [0, false];
    const onServed = (): void => {
      open -= 1;
      counts.served += 1;
    };
    const onFailed = ({ code }: { code?: string }): void => {
      open -= 1;
      if (code === 'ERR_SYNOD_OUTCOME_UNKNOWN') counts.unknown += 1;
    };
    const arrive = async (startMs: number): Promise<void> => {
      for (; !isOver; await pause(ARRIVAL_MS)) {
        const due = Math.min(((performance.now() - startMs) * perSecond) / 1000, counts.offered + ARRIVALS_MAX);
        for (; counts.offered < due; counts.offered++, open++) call(timeoutMs).then(onServed, onFailed);
      }
    };
    const arriving = arrive(performance.now());
    await pause(ms / 2);
    const before = { ...counts, atMs: performance.now() };
    const served = await rateOf(() => counts.served, ms / 2);
    const rate = (name: keyof Rates): number =>
      (1000 * (counts[name] - before[name])) / (performance.now() - before.atMs);
    const rates = { served, offered: rate('offered'), unknown: rate('unknown') };
    isOver = true;
    await arriving;
    while (open > 0) await pause(WINDOW_MS);
    return rates;
  },
};

export type Tasks = typeof tasks;

process.on('disconnect', () => process.exit());
const { handle, call } = await open(JSON.parse(process.argv[2]) as MemberPlan);
serveTasks(tasks);
