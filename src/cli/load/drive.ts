/**
 * The load that demo, bench and `synod tune` share: one lane per shard kept full from this thread, the event loop served between turns.
 *
 *   turn, turn, … (each lane: poll, fill) ── nothing moved: nap ── turn over: setImmediate, for the coordinator
 */
import type { Histogram } from '../../base/histogram.ts';
import type { Cluster, LaneOptions } from '../../index.ts';
import { IssuedLedger } from './issued-ledger.ts';
import { LoadClient, type LoadMix } from './load-client.ts';

const START_MS_MAX = 30_000;
/** Longest stretch between two turns of the event loop. */
const TURN_MS = 4;
/** A nap gives the processor to the workers without the garbage of a promise. */
const NAP_MS = 0.1;
/** Commands per pass at most: the other lanes wait meanwhile. */
export const PASS_COMMANDS = 1024;

const nap = new Int32Array(new SharedArrayBuffer(4));

/** `performance`, or a test's own. Milliseconds. */
export interface LoadClock {
  now(): number;
}

/** The loop of every load: passes over its lanes, for as long as the event loop can wait. */
export class Turns {
  readonly #pass: () => number;
  readonly #napsMax: number;
  readonly #clock: LoadClock;
  #idlePasses = 0;

  /** `pass` returns how many commands and replies it moved. */
  constructor(pass: () => number, napsMax = Number.POSITIVE_INFINITY, clock: LoadClock = performance) {
    this.#pass = pass;
    this.#napsMax = napsMax;
    this.#clock = clock;
  }

  /** Nothing has moved for `napsMax` naps: the caller should wait for a lane. */
  get isStalled(): boolean {
    return this.#idlePasses > this.#napsMax;
  }

  /** One turn, which ends by `latestMs`; returns the time. */
  take(latestMs = Number.POSITIVE_INFINITY): number {
    const endMs = Math.min(latestMs, this.#clock.now() + TURN_MS);
    for (;;) {
      this.#idlePasses = this.#pass() > 0 ? 0 : this.#idlePasses + 1;
      if (this.#idlePasses > 0 && !this.isStalled) Atomics.wait(nap, 0, 0, NAP_MS);
      const nowMs = this.#clock.now();
      if (nowMs >= endMs || this.isStalled) return nowMs;
    }
  }
}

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
  const turns = new Turns(() => passOver(clients));
  while (performance.now() < end) {
    turns.take(end);
    await yieldLoop();
  }
  return completedBy(clients) - before;
}

function passOver(clients: readonly LoadClient[]): number {
  let moved = 0;
  for (let i = 0; i < clients.length; i++) moved += clients[i].poll(PASS_COMMANDS) + clients[i].fill(PASS_COMMANDS);
  return moved;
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
