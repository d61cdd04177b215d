/**
 * Decides whether a silent connection is dead. Silence alone does not show that: the node may be paused, and closing
 * the connection would lose the outcome of its commands. It is dead if a new connection gets an answer while it does not.
 *
 *   a reply is owed ─ 0.5 s ─▶ ping ─ 1 s ─▶ watches move on ─ 2 s ─▶ try a new connection ─ that answers ─▶ close
 *
 * Silence is counted in timer ticks, so that a client whose own thread was blocked first reads what has arrived.
 */
import { PENDING_RECORDS_MAX } from '../wire/resp-runs.ts';
import { Stopwatch } from './stopwatch.ts';

export const TICK_MS = 250;
const PING_MS = 500;
const SUSPECT_MS = 1000;
const COMPARE_MS = 2000;
/** A node that resumes may answer the new connection a little before the old one. */
const GRACE_MS = 500;
/** The least silence before a command that cannot be repeated is given up. TCP recovers from an outage only slowly. */
const UNREPEATABLE_MS = 5000;
/** After this much silence a connection is closed even if no new one gets an answer either. */
const SILENCE_MS_MAX = 30_000;
/**
 * A ping waits behind earlier requests. A node reports their arrival, but not from behind a proxy that buffers. Their
 * upload is therefore also given time for this rate, which is 256 kbit/s.
 */
export const SLOW_BYTES_PER_MS = 32;
/** A gateway may have forgotten a connection that was idle for this long. */
const IDLE_MS = 5000;

/** The requests that await a reply. */
export interface Backlog {
  bytes: number;
  records: number;
  hasUnrepeatable: boolean;
}

export interface LinkMonitorPorts {
  hasPending(): boolean;
  backlog(): Backlog;
  /** Settles when the ping is answered or the connection has closed. */
  ping(): Promise<unknown>;
  /** Resolves with false if a new connection to the same address is silent too. It never rejects. */
  tryNewConnection(): Promise<boolean>;
  /** Called at each tick while a ping is overdue. */
  onSuspect(): void;
  onDead(): void;
}

export class LinkMonitor {
  readonly #ports: LinkMonitorPorts;
  readonly #heard = new Stopwatch();
  #timer: NodeJS.Timeout | undefined;
  /** True from a request until any data arrives, even if the request is aborted meanwhile. */
  #isOwed = false;
  #silentMs = 0;
  #isPinging = false;
  /** The silence that the requests before the ping explain. */
  #excusedMs = 0;
  #isComparing = false;
  /** The value of `#silentMs` when a new connection was answered. */
  #outdoneAtMs: number | undefined;

  constructor(ports: LinkMonitorPorts) {
    this.#ports = ports;
  }

  /** True if the connection should answer a ping before it is given a command that cannot be repeated. */
  get isInDoubt(): boolean {
    return this.#silentMs >= SUSPECT_MS || this.#heard.mayExceed(IDLE_MS);
  }

  onRequest(): void {
    this.#isOwed = true;
    this.#timer ??= setInterval(() => this.#tick(), TICK_MS).unref();
  }

  onData(): void {
    this.#isOwed = false;
    this.#silentMs = 0;
    this.#outdoneAtMs = undefined;
    this.#heard.restart();
  }

  /** Decides whether the timer keeps the process alive while requests are pending. */
  setRef(isRef: boolean): void {
    if (isRef) this.#timer?.ref();
    else this.#timer?.unref();
  }

  stop(): void {
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  #tick(): void {
    if (!this.#isOwed && !this.#ports.hasPending()) {
      this.stop();
      return;
    }
    this.#silentMs += TICK_MS;
    if (this.#silentMs >= PING_MS && !this.#isPinging) this.#ping();
    if (this.#silentMs >= SUSPECT_MS) this.#ports.onSuspect();
    // A request that has ended explains nothing any more, or later calls would wait for it on a dead connection.
    if (this.#silentMs >= COMPARE_MS) this.#excusedMs = Math.min(this.#excusedMs, this.#backlogMs());
    const unexplainedMs = this.#silentMs - this.#excusedMs;
    if (unexplainedMs < COMPARE_MS) return;
    if (this.#isDead(unexplainedMs)) this.#ports.onDead();
    else if (!this.#isComparing && this.#outdoneAtMs === undefined) void this.#compare();
  }

  #isDead(unexplainedMs: number): boolean {
    if (unexplainedMs >= SILENCE_MS_MAX) return true;
    if (this.#outdoneAtMs === undefined || this.#silentMs - this.#outdoneAtMs < GRACE_MS) return false;
    return unexplainedMs >= UNREPEATABLE_MS || !this.#ports.backlog().hasUnrepeatable;
  }

  #backlogMs(): number {
    const { bytes, records } = this.#ports.backlog();
    // A node stops reading from a connection that has this many open records.
    const isFull = records >= PENDING_RECORDS_MAX;
    return Math.floor(bytes / SLOW_BYTES_PER_MS) + (isFull ? SILENCE_MS_MAX : 0);
  }

  #ping(): void {
    this.#excusedMs = this.#backlogMs();
    this.#isPinging = true;
    const end = (): void => {
      this.#isPinging = false;
    };
    this.#ports.ping().then(end, end);
  }

  async #compare(): Promise<void> {
    this.#isComparing = true;
    const isAnswered = await this.#ports.tryNewConnection();
    this.#isComparing = false;
    if (isAnswered && this.#silentMs >= COMPARE_MS) this.#outdoneAtMs = this.#silentMs;
  }
}
