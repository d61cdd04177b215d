/**
 * Connects a group's read grants (paxos/grant-holder) to its readers. It marks each received slot, tells the core when
 * a grant is wanted, and finds the read index of lease reads that reach the worker. It exists only if `readGrants` is on.
 *
 * Beside a user's machine, whose commands and timers may write anything, every slot marks all keys.
 * @hot
 */

import { align, popcount } from '../../base/bits.ts';
import { REPLY_BYTES_MAX } from '../../base/limits.ts';
import type { Slot } from '../../base/types.ts';
import { UnappliedSlots } from '../../machine/kv/unapplied-slots.ts';
import { commandBytes, M_SLOT, M_VALUE_LENGTH } from '../../paxos/message.ts';
import type { KeyMarks } from '../../rings/key-marks.ts';
import {
  COMMAND_HEADER_BYTES,
  RECORD_ALIGNMENT,
  RECORD_TYPE_SHIFT,
  RECORD_TYPE_WORD,
  REPLY_OK,
  TYPE_PADDING,
} from '../../rings/layout.ts';
import { SIDECAR_PREFIX_BYTES } from '../../wire/kv/layout.ts';
import { isMarked } from '../../wire/kv/sidecar-mark.ts';
import { KV_GET } from '../../wire/kv/single-key.ts';
import type { GroupDriver } from '../group/driver.ts';
import type { GrantReaders } from '../group/ports.ts';
import { SlotMarker } from './slot-marker.ts';

export class GrantedReads implements GrantReaders {
  readonly #driver: GroupDriver;
  readonly #marks: KeyMarks;
  readonly #marker: SlotMarker;
  readonly #unapplied: UnappliedSlots;
  readonly #isKv: boolean;
  #described: Slot = -1;
  #reportedStalls = 0;

  /** `isKv` is true if the group runs the kv machine alone. */
  constructor(driver: GroupDriver, marks: KeyMarks, isKv: boolean) {
    const { applier } = driver;
    this.#driver = driver;
    this.#marks = marks;
    this.#marker = new SlotMarker(marks);
    this.#isKv = isKv;
    this.#unapplied = new UnappliedSlots(marks, {
      answer: applier.queries.bytes,
      run: (bytes, words, length) => {
        applier.queries.run(bytes, words, 0, length, REPLY_BYTES_MAX);
        return applier.queries.status === REPLY_OK ? driver.appliedWatermark : -1;
      },
    });
  }

  onAccept(message: Float64Array, bytes: Uint8Array, words: Int32Array, offset: number): void {
    const { grant, state } = this.#driver.replica;
    const slot = message[M_SLOT] as Slot;
    if (!state.window.contains(slot)) return;
    if (!this.#isKv || !grant.hasAsked) this.#marker.markAll(slot);
    else this.#marker.markKeys(slot, bytes, words, offset, commandBytes(message[M_VALUE_LENGTH]));
  }

  onApplied(): void {
    const { appliedWatermark, applier, replica } = this.#driver;
    if (!this.#isKv || !replica.grant.hasAsked || appliedWatermark === this.#described) return;
    if (!replica.state.hasState || !applier.isObservable) return;
    this.#described = appliedWatermark;
    this.#marker.describe(applier, appliedWatermark);
  }

  onTick(): void {
    const { divergence, replica } = this.#driver;
    if (this.#marks.takeUse() || divergence.isInDoubt) replica.grant.setUsed(!divergence.isInDoubt);
    this.#report();
  }

  onUnused(): void {
    this.#marks.takeUse();
    this.#report();
  }

  #report(): void {
    const { grant, grantStalls, state } = this.#driver.replica;
    this.#marks.setFigures(state.clock[0] < grant.endMs, popcount(state.holders), grantStalls - this.#reportedStalls);
    this.#reportedStalls = grantStalls;
  }

  indexFor(bytes: Uint8Array, words: Int32Array, from: number, end: number): Slot {
    const driver = this.#driver;
    const { commitWatermark, grant, state } = driver.replica;
    driver.readClock();
    let isLocal = state.clock[0] < grant.endMs;
    const { paged } = driver.applier;
    const readMs = paged?.readMs ?? 0;
    let index = 0;
    let count = 0;
    for (let at = from; at < end; at += align(words[at >> 2], RECORD_ALIGNMENT)) {
      if (words[(at >> 2) + RECORD_TYPE_WORD] >>> RECORD_TYPE_SHIFT === TYPE_PADDING) continue;
      const query = at + COMMAND_HEADER_BYTES;
      const size = words[at >> 2] - COMMAND_HEADER_BYTES;
      if (this.#isGet(bytes, words, query, size)) grant.setUsed(true);
      if (isLocal) index = Math.max(index, this.#unapplied.indexFor(bytes, query, size, grant.floor, commitWatermark));
      isLocal &&= index <= commitWatermark;
      // This loop cannot pause for cold records, but the leader's index needs none.
      isLocal &&= paged?.hasWaitedSince(readMs) !== true;
      count += 1;
    }
    if (isLocal) this.#marks.countReads(count);
    return isLocal ? index : -1;
  }

  #isGet(bytes: Uint8Array, words: Int32Array, at: number, size: number): boolean {
    if (this.#isKv) return bytes[at] === KV_GET;
    return isMarked(words, at >> 2, size) && bytes[at + SIDECAR_PREFIX_BYTES] === KV_GET;
  }
}
