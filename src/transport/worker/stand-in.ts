/**
 * Keeps a node's links up while its transport is blocked, which a file call or a machine on the same thread can
 * cause. Peers would otherwise take the missing pings for a dead node, and elect new leaders for its quiesced groups.
 *
 *   housekeeping ── report ──▶ stand-in thread ── no report for BLOCKED_MS ──▶ a probe to each linked peer, every PING_MS
 *
 * The stand-in opens connections of its own, because the TLS state of a link belongs to the blocked thread. A paused
 * process stops the stand-in too, so peers still detect it. Active groups have their own heartbeats and timeouts.
 */
import type { Worker } from 'node:worker_threads';
import { startSmallThread } from '../../platform/small-thread.ts';
import type { Credentials, Target } from '../connection/dialer.ts';
import type { Identity } from '../connection/hello.ts';

/** What the stand-in needs in order to reach the peers. */
export interface StandInReport {
  self: Identity;
  targets: Target[];
  credentials: Credentials | undefined;
  isInsecure: boolean;
  /** The control block of the group worker on the reporting thread. */
  workerBlock: SharedArrayBuffer;
}

export class StandIn {
  readonly #onWarning: (text: string) => void;
  #isTried = false;
  #thread: Worker | undefined;
  #exit: Promise<unknown> | undefined;

  constructor(onWarning: (text: string) => void) {
    this.#onWarning = onWarning;
  }

  /** Call it at every housekeeping. The thread starts with the first link, and ends with the calling thread at the latest. */
  report(report: StandInReport): void {
    if (!this.#isTried && report.targets.length > 0) {
      this.#isTried = true;
      try {
        this.#start();
      } catch (error) {
        this.#warn(error);
      }
    }
    this.#thread?.postMessage(report);
  }

  async close(): Promise<void> {
    this.#thread?.postMessage(undefined);
    await this.#exit;
  }

  /** Opening counts this thread in place of a separate transport thread, but lanes may have taken its room since. */
  #start(): void {
    const thread = startSmallThread('workers/stand-in-worker');
    thread.on('error', (error) => this.#warn(error));
    this.#thread = thread;
    this.#exit = new Promise((resolve) => thread.once('exit', resolve));
  }

  #warn(error: unknown): void {
    this.#onWarning(
      `The transport's stand-in thread failed, so a stalled disk or a slow machine may cause elections: ${String(error)}`,
    );
  }
}
