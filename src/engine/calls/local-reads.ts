/**
 * Answers single-key gets on the calling thread, from a native kv machine of this process (native/src/read_window.h).
 * If no replica is available at that instant, the get goes through the lane.
 *
 * The read sees a state after a whole number of log slots, at or after both the highest position that any local replica
 * has published and the highest that this handle has seen. That is enough for `stale` and `session` reads anywhere.
 * If all replicas are in this process, it is also linearizable:
 *
 * - Every reply and every answer comes from a local replica, which published its position first (W3).
 * - What was acknowledged before this process started is covered by one read through the lane, which must complete per
 *   shard and consistency before the first local one.
 * - A published slot is chosen, so a later linearizable or lease read through the lane includes it (S20, S21). A later
 *   session read includes it because a local read raises the lane's floor.
 */
import { types } from 'node:util';
import type { Receiver } from '../../api/calls.ts';
import type { ProposeOptions } from '../../api/options.ts';
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { KV_GET, KV_HEADER_BYTES } from '../../machine/kv/protocol/single-key.ts';
import type { MachineBinding, NativeReader } from '../../platform/addon/binding.ts';
import { LANE_READS_SESSION, LANE_READS_STALE } from '../../platform/memory/layout.ts';
import { windowIdOf } from '../../platform/memory/status-block.ts';
import type { Proposals } from './proposals.ts';
import type { Callee } from './tracing.ts';
import { validateCallOptions } from './validate.ts';

const QUERY_BYTES = KV_HEADER_BYTES + KEY_BYTES_MAX;
/** A longer answer comes through the lane, where the copy costs more than the thread hop. */
const ANSWER_BYTES = 1 << 15;
/**
 * Local reads per turn of the event loop, about a millisecond. Further reads use the lane, so that a loop that polls a
 * key cannot starve timers and replies.
 */
const READS_PER_TURN = 2048;

export class LocalReads {
  readonly #addon: MachineBinding;
  /** By replica and shard. */
  readonly #status: readonly (readonly SharedArrayBuffer[])[];
  readonly #hasAllReplicas: boolean;
  /** The query, followed by the answer. */
  readonly #bytes = new Uint8Array(new SharedArrayBuffer(QUERY_BYTES + ANSWER_BYTES));
  readonly #callees = new WeakMap<Proposals, Callee>();
  #readsLeft = READS_PER_TURN;
  readonly #refill = (): void => {
    this.#readsLeft = READS_PER_TURN;
  };

  constructor(addon: MachineBinding, status: readonly (readonly SharedArrayBuffer[])[], hasAllReplicas: boolean) {
    this.#addon = addon;
    this.#status = status;
    this.#hasAllReplicas = hasAllReplicas;
  }

  /** Returns a callee that answers gets locally if it can, and passes everything else to `lane`. */
  calleeFor(lane: Proposals): Callee {
    const { kind } = lane.lane;
    if (!this.#hasAllReplicas && kind !== LANE_READS_SESSION && kind !== LANE_READS_STALE) return lane;
    return this.#callees.get(lane) ?? this.#open(lane);
  }

  #open(lane: Proposals): Callee {
    const { shard } = lane;
    const ids = this.#status.map((replica) => windowIdOf(replica[shard]));
    // The reader keeps the windows alive, so it is opened before the first read through the lane.
    const reader = this.#addon.readerOpen(this.#bytes, QUERY_BYTES, lane.lane.seen, ids);
    const callee: Callee = {
      shard,
      send: (query, receiver, context, options) => {
        if (!lane.hasAnswered || !this.#tryRead(reader, query, receiver, context, options))
          lane.send(query, receiver, context, options);
      },
    };
    this.#callees.set(lane, callee);
    return callee;
  }

  #tryRead<C>(reader: NativeReader, query: Uint8Array, to: Receiver<C>, context: C, options?: ProposeOptions): boolean {
    if (this.#readsLeft === 0 || !types.isUint8Array(query)) return false;
    if (query[0] !== KV_GET || query.length > QUERY_BYTES || (options !== undefined && !allowsRead(options)))
      return false;
    this.#bytes.set(query);
    const length = this.#addon.readerQuery(reader, query.length);
    if (length < 0) return false;
    if (this.#readsLeft-- === READS_PER_TURN) setImmediate(this.#refill);
    to.reply(context, this.#bytes, QUERY_BYTES, length);
    return true;
  }
}

/** False for options that make the call fail, which the lane then reports. */
function allowsRead(options: ProposeOptions): boolean {
  return validateCallOptions(options) === undefined && options?.signal?.aborted !== true && (options?.timeout ?? 1) > 0;
}
