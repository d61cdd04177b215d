/**
 * Measures how long frames wait in a link's bulk stream, so that retries can allow for it. Most of that wait is in socket
 * buffers and in the network, where only a round trip can see it. While values flow, a ping therefore follows them.
 *
 *   traffic ─▶ mark the outbound rings ─▶ their frames have left ─▶ PING ─▶ PONG, behind the peer's own values
 *              └──────────────────── backlog, less the link's least round trip ────────────────────┘
 *
 * A probe that is still on its way counts with its age, and at least PROBE_MS. A link without bulk traffic runs no timer.
 */
import { engineCallback } from '../../base/engine-failure.ts';

/** The interval at which probes begin and the backlog is published. */
export const PROBE_MS = 20;
/** After a probe that found no backlog, the next one waits this long, because probes cost a busy node about 2 %. */
export const CLEAR_PROBE_MS = 100;
/** A probe begins once this many bytes have been sent or received since the last one began. */
export const PROBE_BYTES = 1 << 13;
/** A probe's result counts for this long, in which the responses to the frames before it arrive. */
export const HOLD_MS = 1000;
/** A peer that has sent nothing on either socket for this long may be dead, and no retry should wait for it. */
export const QUIET_MS = 500;

export interface BacklogPorts {
  now(): number;
  /** Notes the frames that are in the outbound rings now. */
  mark(): void;
  /** Sends a ping if the marked frames have left the rings, and returns true if it did. */
  ping(): boolean;
  silentMs(nowMs: number): number;
  leastRoundTripMs(): number;
  publish(backlogMs: number): void;
}

export class BacklogMeter {
  readonly #ports: BacklogPorts;
  #timer: NodeJS.Timeout | undefined = undefined;
  /** True from a probe that found no backlog until the next one begins. */
  #isClear = false;
  /** The bytes that no probe covers yet, and the time at which they reached PROBE_BYTES, or -1. */
  #bytes = 0;
  #dueMs = -1;
  /** The time from which the current probe counts, and that of its ping. Each is -1 until then. */
  #sinceMs = -1;
  #pingMs = -1;
  #peakMs = 0;
  #peakAtMs = 0;

  constructor(ports: BacklogPorts) {
    this.#ports = ports;
  }

  onTraffic(bytes: number): void {
    this.#bytes = Math.min(this.#bytes + bytes, PROBE_BYTES);
    if (this.#bytes < PROBE_BYTES || this.#timer !== undefined) return;
    this.#ports.publish(this.#start());
  }

  /** Handles a pong of the bulk socket, which may answer an earlier ping than the probe's. */
  onRoundTrip(microseconds: number): void {
    const now = this.#ports.now();
    if (this.#pingMs < 0 || now - microseconds / 1000 < this.#pingMs - 1) return;
    const tookMs = this.#ageMs(now);
    if (tookMs >= Math.max(PROBE_MS, this.#heldMs(now))) {
      this.#peakMs = tookMs;
      this.#peakAtMs = now;
    }
    this.#sinceMs = -1;
    this.#pingMs = -1;
    if (this.#heldMs(now) > 0) return;
    this.#stop();
    this.#isClear = true;
    this.#dueMs = -1;
    this.#ports.publish(0);
    this.onTraffic(0);
  }

  /** Forgets everything, because the connection has ended. */
  reset(): void {
    this.#stop();
    this.#isClear = false;
    this.#bytes = 0;
    this.#dueMs = -1;
    this.#sinceMs = -1;
    this.#pingMs = -1;
    this.#peakMs = 0;
    this.#ports.publish(0);
  }

  readonly #turn = engineCallback((): void => {
    const ports = this.#ports;
    const now = ports.now();
    if (this.#isClear) {
      this.#isClear = false;
      this.#start();
    }
    if (this.#dueMs < 0 && this.#bytes === PROBE_BYTES) this.#dueMs = now;
    if (this.#sinceMs < 0 && this.#dueMs >= 0) {
      this.#sinceMs = this.#dueMs;
      this.#dueMs = -1;
      this.#bytes = 0;
      ports.mark();
    }
    if (this.#sinceMs >= 0 && this.#pingMs < 0 && ports.ping()) this.#pingMs = now;
    const backlogMs = Math.max(this.#heldMs(now), this.#sinceMs < 0 ? 0 : Math.max(PROBE_MS, this.#ageMs(now)));
    ports.publish(ports.silentMs(now) > QUIET_MS + ports.leastRoundTripMs() ? 0 : backlogMs);
    if (this.#sinceMs < 0 && backlogMs === 0) this.#stop();
  });

  #ageMs(now: number): number {
    return Math.max(0, Math.floor(now - this.#sinceMs - this.#ports.leastRoundTripMs()));
  }

  #heldMs(now: number): number {
    return now - this.#peakAtMs < HOLD_MS ? this.#peakMs : 0;
  }

  /** Returns the time until the next turn, for which a backlog may go unnoticed. */
  #start(): number {
    const ms = this.#isClear ? CLEAR_PROBE_MS : PROBE_MS;
    clearInterval(this.#timer);
    this.#timer = setInterval(this.#turn, ms).unref();
    return ms;
  }

  #stop(): void {
    clearInterval(this.#timer);
    this.#timer = undefined;
  }
}
