/**
 * Counts the calls of one application thread as its callers made them, however they were packed into commands. They are
 * counted where they enter, so a replay or a catch-up is no traffic. The counters are in shared memory, and only their own
 * thread writes them.
 * @hot
 */
import type { CallStatus } from '../../api/status/status.ts';
import { wordAt } from '../../base/bits.ts';
import {
  KV_CHANGES,
  KV_HISTORY,
  KV_INFO,
  KV_PUTS,
  KV_RUN,
  KV_UPGRADE,
  PUTS_MAX,
  RUN_COMMANDS_MAX,
  SIDECAR_PREFIX_BYTES,
} from '../../wire/kv/layout.ts';
import { startsWithMark } from '../../wire/kv/sidecar-mark.ts';
import { KV_USAGE } from '../../wire/kv/usage-protocol.ts';

const WRITES = 0;
const READS = 1;
const IN_FLIGHT = 2;
const PACKED_MAX = Math.max(PUTS_MAX, RUN_COMMANDS_MAX);

export type CallCounts = Omit<CallStatus, 'duration'>;

/** Whether the kv machine is the only machine, runs beside a user's machine, or is absent. */
export type KvPlace = 'alone' | 'beside' | 'none';

export class Traffic {
  readonly memory: SharedArrayBuffer;
  readonly #counts: Float64Array;
  /** The offset of a kv opcode in a payload, or -1 if there is no kv machine. */
  readonly #opAt: number;

  constructor(kv: KvPlace = 'none', memory = new SharedArrayBuffer(8 * (IN_FLIGHT + 1))) {
    this.memory = memory;
    this.#counts = new Float64Array(memory);
    this.#opAt = kv === 'none' ? -1 : kv === 'beside' ? SIDECAR_PREFIX_BYTES : 0;
  }

  /**
   * Returns the number of calls that `payload` carries, or `otherwise` if its bytes do not tell. Version checks, the
   * polls of watches and the queries of `topKeys` carry none.
   */
  callsIn(payload: Uint8Array, otherwise: number): number {
    const at = this.#opAt;
    if (payload[SIDECAR_PREFIX_BYTES] === KV_USAGE && startsWithMark(payload)) return 0;
    if (at < 0 || payload.length < at + 8) return otherwise;
    const op = payload[at];
    const isPacked = op === KV_RUN || op === KV_PUTS;
    const isUpkeep = op === KV_UPGRADE || op === KV_INFO || op === KV_HISTORY || op === KV_CHANGES;
    if (!(isPacked || isUpkeep) || (at > 0 && !startsWithMark(payload))) return otherwise;
    return isPacked ? Math.min(wordAt(payload, at + 4) >>> 0, PACKED_MAX) : 0;
  }

  addAnswered(isRead: boolean, calls: number): void {
    this.#counts[isRead ? READS : WRITES] += calls;
  }

  addInFlight(change: number): void {
    this.#counts[IN_FLIGHT] += change;
  }

  /** Takes over the answered calls of a thread or dispatcher that has ended. */
  absorb(ended: Traffic): void {
    this.#counts[WRITES] += ended.#counts[WRITES];
    this.#counts[READS] += ended.#counts[READS];
  }

  addTo(sum: CallCounts): void {
    sum.writes += this.#counts[WRITES];
    sum.reads += this.#counts[READS];
    sum.inFlight += this.#counts[IN_FLIGHT];
  }
}
