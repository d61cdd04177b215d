/**
 * Drives the demo's load clients from the main thread. It submits commands up to the in-flight limit, polls for
 * replies, and yields regularly so that the engine, signal handlers and progress output can run. Halfway through, a
 * leader's worker is killed.
 *
 *   ├─ warm-up ─┤── steady ──┤ kill ── fail-over ── ─┤ drain ┤
 */
import { assert } from '../../base/assert.ts';
import { type LoadClock, PASS_COMMANDS, Turns } from '../load/drive.ts';
import type { LoadClient } from '../load/load-client.ts';
import { GapTracker } from './gap-tracker.ts';

/** Callbacks for the phases of the run. The load loop calls them. */
export interface LoadEvents {
  /** Called when the warm-up ends and measurement starts. */
  onSteady(): void;
  /**
   * Called when the measured phase before the fault injection ends. Killing the leader's worker waits for the returned
   * promise, because a dead worker cannot report its measurements.
   */
  onSteadyEnd(): Promise<void>;
  /** Kills the worker of a leader. Returns undefined if none can be killed. */
  onKill(): Kill | undefined;
  /** Called about once a second. */
  onSecond(second: number): void;
}

export interface Kill {
  replica: number;
  /** The shards that the worker led. */
  shards: readonly number[];
  /** Resolves once the worker's thread has exited. */
  gone: Promise<void>;
}

export interface LoadPlan {
  seconds: number;
  /**
   * The load ends early after this many commands, because the free disk space or memory was checked for only this many.
   */
  commandsMax: number;
  /** The maximum number of commands in flight over all clients. */
  inFlight: number;
  drainMs: number;
}

/**
 * After this many consecutive short blocking sleeps without progress, the load loop waits asynchronously for a reply
 * instead.
 */
const NAPS_MAX = 20;
/**
 * The smallest in-flight limit at which the idle load loop uses short blocking sleeps. Below it, latency matters more
 * than throughput, so the loop waits for a reply directly.
 */
const NAP_IN_FLIGHT_MIN = 1024;
const WAIT_MS = 20;
const WARM_UP_SHARE = 0.1;
const KILL_SHARE = 0.5;
/** The longest time for which killing the worker is delayed while the workers report their allocation measurements. */
const MEASURED_MS_MAX = 500;

export class DemoLoad {
  readonly gaps: GapTracker;
  /** The measured duration of the load. */
  seconds = 0;
  /**
   * The number of commands acknowledged while the load was running, excluding the final wait for commands in flight.
   */
  acknowledged = 0;
  readonly #clients: readonly LoadClient[];
  readonly #plan: LoadPlan;
  readonly #events: LoadEvents;
  readonly #clock: LoadClock;
  readonly #startMs: number;
  /** The current time in milliseconds, shared with the gap tracker. */
  readonly #now = new Float64Array(1);
  readonly #turn = (): void => this.#takeTurn();
  readonly #turns: Turns;
  #settle: { resolve: () => void; reject: (error: unknown) => void } | undefined;
  #phase: 'warm-up' | 'steady' | 'measured' | 'killed' | 'drain' = 'warm-up';
  #issued = 0;
  #second = 0;
  #drainMs: number;
  #drainEndMs = 0;
  #isStopped = false;
  #isMeasured = false;
  #measuredByMs = 0;
  #isGone = false;

  constructor(
    clients: readonly LoadClient[],
    shards: number,
    plan: LoadPlan,
    events: LoadEvents,
    clock: LoadClock = performance,
  ) {
    assert(clients.length > 0, 'a load must have at least one client');
    this.#clients = clients;
    this.#plan = plan;
    this.#events = events;
    this.#clock = clock;
    this.#startMs = clock.now();
    this.#drainMs = plan.drainMs;
    const napsMax = plan.inFlight >= NAP_IN_FLIGHT_MIN ? NAPS_MAX : 0;
    this.#turns = new Turns(() => this.#pollAll() + this.#fillAll(), napsMax, clock);
    this.#now[0] = this.#startMs;
    this.gaps = new GapTracker(shards, this.#now);
  }

  /**
   * Runs the load. Resolves once it has ended and every command is acknowledged, or the wait for the last replies has
   * timed out.
   */
  run(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#settle = { resolve, reject };
      this.#takeTurn();
    });
  }

  /** Stops issuing commands, and waits at most `drainMs` for those in flight. */
  stop(drainMs: number): void {
    this.#isStopped = true;
    this.#drainMs = drainMs;
    if (this.#phase === 'drain') this.#drainEndMs = Math.min(this.#drainEndMs, this.#clock.now() + drainMs);
  }

  get unknown(): number {
    let unknown = 0;
    for (const { ledger } of this.#clients) unknown += ledger.unknown;
    return unknown;
  }

  #fail(error: unknown): void {
    this.#settle?.reject(error);
    this.#settle = undefined;
  }

  #takeTurn(): void {
    if (this.#settle === undefined) return;
    try {
      this.#advance(this.#turns.take());
      if (this.#isOver(this.#clock.now())) this.#settle.resolve();
      else this.#yield();
    } catch (error) {
      this.#fail(error);
    }
  }

  #yield(): void {
    if (!this.#turns.isStalled) {
      setImmediate(this.#turn);
      return;
    }
    const [client] = this.#clients as [LoadClient];
    client.lane.wait(WAIT_MS).then(this.#turn, (error) => this.#fail(error));
  }

  #pollAll(): number {
    let polled = 0;
    for (let i = 0; i < this.#clients.length; i++) {
      const client = this.#clients[i] as LoadClient;
      const count = client.poll(PASS_COMMANDS);
      if (count > 0) {
        this.#now[0] = this.#clock.now();
        this.gaps.acknowledged(client.shard);
      }
      polled += count;
    }
    if (this.#phase !== 'drain') this.acknowledged += polled;
    return polled;
  }

  #fillAll(): number {
    if (this.#phase === 'drain') return 0;
    let filled = 0;
    for (let i = 0; i < this.#clients.length; i++) {
      const room = this.#plan.commandsMax - this.#issued;
      const count = (this.#clients[i] as LoadClient).fill(room < PASS_COMMANDS ? room : PASS_COMMANDS);
      this.#issued += count;
      filled += count;
    }
    return filled;
  }

  /**
   * Moves the run to its next phase (steady load, killing a leader, waiting for the last replies) if that is due at
   * `nowMs`.
   */
  #advance(nowMs: number): void {
    const elapsed = (nowMs - this.#startMs) / 1e3;
    const { seconds, commandsMax } = this.#plan;
    // A fast machine reaches `commandsMax` before `seconds`, and its run must still include the fail-over.
    const progress = Math.max(elapsed / seconds, this.#issued / commandsMax);
    if (this.#phase === 'warm-up' && progress >= WARM_UP_SHARE) {
      this.#phase = 'steady';
      this.#events.onSteady();
    }
    if (this.#phase === 'steady' && progress >= KILL_SHARE) this.#endSteady(nowMs);
    if (this.#phase === 'measured' && (this.#isMeasured || nowMs >= this.#measuredByMs)) {
      this.#phase = 'killed';
      this.#kill();
    }
    if (this.#isGone) this.#arm();
    if (Math.floor(elapsed) > this.#second) {
      this.#second = Math.floor(elapsed);
      this.#events.onSecond(this.#second);
    }
    const overtime = this.#awaitsFailover ? this.#drainMs / 1e3 : 0;
    const isDone = elapsed >= seconds + overtime || this.#issued >= commandsMax || this.#isStopped;
    if (this.#phase !== 'drain' && isDone) {
      this.#phase = 'drain';
      this.seconds = elapsed;
      this.#drainEndMs = nowMs + this.#drainMs;
      this.#now[0] = nowMs;
      this.gaps.finish();
    }
  }

  /**
   * True while the kill or the fail-over after it is still pending. The load is then extended, because on a busy
   * machine it could otherwise end before the fail-over completes.
   */
  get #awaitsFailover(): boolean {
    return this.#phase === 'measured' || this.gaps.isFailingOver;
  }

  #endSteady(nowMs: number): void {
    this.#phase = 'measured';
    this.#measuredByMs = nowMs + MEASURED_MS_MAX;
    this.#events.onSteadyEnd().then(
      () => {
        this.#isMeasured = true;
      },
      (error) => this.#fail(error),
    );
  }

  #kill(): void {
    this.#now[0] = this.#clock.now();
    const kill = this.#events.onKill();
    if (kill === undefined) return;
    this.gaps.killed(kill.shards);
    kill.gone.then(
      () => {
        this.#isGone = true;
      },
      (error) => this.#fail(error),
    );
  }

  /**
   * Reads all replies that the killed worker had already produced, and then starts watching for the fail-over. Any
   * later acknowledgement for its shards comes from a new leader.
   */
  #arm(): void {
    this.#isGone = false;
    while (this.#pollAll() > 0);
    this.gaps.arm();
  }

  #isOver(nowMs: number): boolean {
    return this.#phase === 'drain' && (this.unknown === 0 || nowMs >= this.#drainEndMs);
  }
}
