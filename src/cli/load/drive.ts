/**
 * The load that bench and `synod tune` share: one lane per shard kept full from this thread, the event loop served between turns.
 *
 *   turn, turn, … (each lane: poll, fill) ── nothing moved: nap ── turn over: setImmediate, for the coordinator
 */
import type { Histogram } from '../../base/histogram.ts';
import type { Cluster, LaneOptions } from '../../index.ts';
import { IssuedLedger } from './issued-ledger.ts';
import { LoadClient, type LoadMix } from './load-client.ts';

const START_MS_MAX = 30_000;
const TURN_MS = 4;
const NAP_MS = 0.1;
/** Commands per pass at most: the other lanes wait meanwhile. */
const PASS_COMMANDS = 1024;

const nap = new Int32Array(new SharedArrayBuffer(4));

/** One client per shard, on a lane of its shard, with its share of the commands in flight. */
export function makeClients(
  handle: Pick<Cluster, 'lane'>,
  mixes: readonly (LoadMix & { readonly firstKey: string })[],
  inFlight: number,
  latency: Histogram,
  options?: LaneOptions,
): LoadClient[] {
  const share = Math.max(1, Math.floor(inFlight / mixes.length));
  return mixes.map(
    (mix, id) => new LoadClient(id, handle.lane(mix.firstKey, options), mix, new IssuedLedger(share), latency, share),
  );
}

/** Keeps the lanes full for `ms`; returns completions. */
export async function drive(clients: readonly LoadClient[], ms: number): Promise<number> {
  const before = completedBy(clients);
  const end = performance.now() + ms;
  while (performance.now() < end) {
    const turnEnd = Math.min(end, performance.now() + TURN_MS);
    do {
      let moved = 0;
      for (let i = 0; i < clients.length; i++) moved += clients[i].poll(PASS_COMMANDS) + clients[i].fill(PASS_COMMANDS);
      if (moved === 0) Atomics.wait(nap, 0, 0, NAP_MS);
    } while (performance.now() < turnEnd);
    await yieldLoop();
  }
  return completedBy(clients) - before;
}

/** Drives the clients until the machine answered each of them. */
export async function awaitAnswers(clients: readonly LoadClient[]): Promise<void> {
  const end = performance.now() + START_MS_MAX;
  while (clients.some(({ ledger, refused }) => ledger.acknowledged === refused)) {
    if (performance.now() > end) throw new Error('a shard did not answer in time');
    await drive(clients, TURN_MS);
  }
}

export function completedBy(clients: readonly LoadClient[]): number {
  return clients.reduce((sum, { ledger }) => sum + ledger.acknowledged, 0);
}

export function refusedBy(clients: readonly LoadClient[]): number {
  return clients.reduce((sum, { refused }) => sum + refused, 0);
}

/** Lets timers, messages and the coordinator have their turn. */
export function yieldLoop(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

/** Takes completions, and sends nothing. */
export function pollAll(clients: readonly LoadClient[]): void {
  for (const client of clients) client.poll(PASS_COMMANDS);
}
