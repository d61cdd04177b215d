/**
 * The load loop shared by the demo and the benchmarks. Each shard has one lane, a ring buffer for
 * submitting commands. A pass reads the replies of every lane and refills it. A turn repeats passes for a few
 * milliseconds, and then yields to the event loop.
 *
 *   pass, pass, … (poll and fill each lane) ── no progress: short sleep ── end of the turn: setImmediate
 */
import type { Histogram } from '../../base/histogram.ts';
import type { Cluster, LaneOptions } from '../../index.ts';
import { IssuedLedger } from './issued-ledger.ts';
import { LoadClient, type LoadMix } from './load-client.ts';

const START_MS_MAX = 30_000;
/** The longest time for which the load loop runs without yielding to the event loop. */
const TURN_MS = 4;
/**
 * How long the load loop sleeps when it made no progress. A blocking sleep frees the processor for the workers without
 * allocating a promise.
 */
const NAP_MS = 0.1;
/**
 * The maximum number of commands to submit or poll for one shard before moving on to the next, so that no shard waits
 * long.
 */
export const PASS_COMMANDS = 1024;

const nap = new Int32Array(new SharedArrayBuffer(4));

/** A clock in milliseconds: `performance`, or a fake one in tests. */
export interface LoadClock {
  now(): number;
}

/** Calls a `pass` function repeatedly in time slices (turns) that are short enough not to starve the event loop. */
export class Turns {
  readonly #pass: () => number;
  readonly #napsMax: number;
  readonly #clock: LoadClock;
  #idlePasses = 0;

  /** `pass` returns the number of commands and replies that it handled. */
  constructor(pass: () => number, napsMax = Number.POSITIVE_INFINITY, clock: LoadClock = performance) {
    this.#pass = pass;
    this.#napsMax = napsMax;
    this.#clock = clock;
  }

  /**
   * True if the load loop has slept `napsMax` times in a row without sending a command or receiving a reply. The caller
   * should then wait asynchronously for a reply.
   */
  get isStalled(): boolean {
    return this.#idlePasses > this.#napsMax;
  }

  /** Calls `pass` repeatedly for one time slice, which ends no later than `latestMs`. Returns the current time. */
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

/**
 * Creates one load client per shard. Each has its own lane for submitting commands, and an equal share of the in-flight
 * limit.
 */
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

/** Submits as many commands as the clients allow for `ms` milliseconds, and returns the number that completed. */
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

/** Drives the clients until each has had a successful reply. */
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

/** Lets timers, messages and the engine run. */
export function yieldLoop(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

/** Polls completions without sending anything. */
export function pollAll(clients: readonly LoadClient[]): void {
  for (const client of clients) client.poll(PASS_COMMANDS);
}
