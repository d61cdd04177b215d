/**
 * The keys as the jobs of one task see them: the entries that were read, under the writes made since. It executes the
 * operations to which Redis commands compile, so a command has one implementation inside and outside scripts.
 */

import { highWord } from '../../../base/bits.ts';
import { isMachineKey } from '../../../store/machine-values.ts';
import type { ItemResult } from '../../../wire/kv/decode.ts';
import type { Item } from '../../../wire/kv/encode.ts';
import { dateOf, endsAtDate, endsByTtl } from '../../../wire/kv/expiry.ts';
import {
  CHECK_EQUALS,
  CHECK_EXPIRES_WITHIN,
  CHECK_EXPIRY,
  CHECK_NOT,
  CHECK_PRESENT,
  ITEM_ADD,
  ITEM_COPY,
  ITEM_DELETE,
  ITEM_GET,
  ITEM_GUARD,
  ITEM_INSPECT,
  ITEM_MOVE,
  ITEM_PUT,
  ITEM_SPLICE,
  ITEM_TOUCH,
  KV_OVERFLOW,
  KV_SKIPPED,
  KV_TOO_LARGE,
  SPLICE_BYTES_MAX,
  TTL_KEPT,
} from '../../../wire/kv/layout.ts';
import { KV_CONFLICT, KV_NOT_A_NUMBER, KV_NOT_FOUND, KV_OK } from '../../../wire/kv/single-key.ts';
import { isInt64, type Plan, parseInt64 } from '../command.ts';
import { CROSS_SHARD, MACHINE_KEY, shardOfStored } from '../key-routing.ts';
import { latin1 } from '../replies.ts';
import { type Entry, JOB_KEYS_MAX, type Task, type Watched, type Write } from './protocol.ts';

/** Ends a job without any of its writes. A script cannot catch it. */
export class JobFailure extends Error {}

interface Slot extends Entry {
  isRead: boolean;
  /** True if the key was overwritten together with its expiry, so that nothing depends on the entry any more. */
  isReplaced: boolean;
  hasNewValue: boolean;
  /** The new expiry as the operand of a write, or TTL_KEPT. */
  ttl: number;
}

const NOTHING = new Uint8Array(0);
const ABSENT: Entry = { value: undefined, revision: 0, expiry: 0, remainingMs: -1 };

const result = (status: number, value: Uint8Array = NOTHING): ItemResult => ({ status, revision: 0, value });
const words = (...numbers: number[]): Uint8Array => new Uint8Array(Int32Array.from(numbers).buffer);

export class View {
  /** The keys that were read although the task has no entry for them. They count as absent in this run. */
  readonly missing: string[] = [];
  needsClock = false;
  shard: number | undefined;
  readonly #task: Task;
  readonly #slots = new Map<string, Slot>();
  /** What the current job has added: keys, and bytes of values to write. */
  #jobKeys = 0;
  #jobBytes = 0;

  constructor(task: Task) {
    this.#task = task;
    this.shard = task.shard;
  }

  beginJob(): void {
    this.#jobKeys = 0;
    this.#jobBytes = 0;
  }

  isUnchanged([key, revision, expiry]: Watched): boolean {
    const slot = this.#read(Buffer.from(key, 'latin1'));
    this.#useClock(slot);
    return !slot.hasNewValue && slot.ttl === TTL_KEPT && slot.revision === revision && slot.expiry === expiry;
  }

  /** Executes the operations of a command whose keys are stored keys. */
  run({ operations, needsClock }: Pick<Plan, 'operations' | 'needsClock'>): ItemResult[] {
    let skipTo = 0;
    return operations.map((item, i) => {
      if (i < skipTo) return result(KV_SKIPPED);
      if (needsClock) this.#useClock(this.#read(item.key));
      if ((item.kind & ITEM_GUARD) === 0) return this.#operate(item);
      if (this.#holds(item) !== ((item.kind & CHECK_NOT) !== 0)) return result(KV_OK);
      skipTo = i + 1 + (item.ttl as number);
      return result(KV_CONFLICT);
    });
  }

  changes(): { reads: string[]; writes: Write[] } {
    const [reads, writes]: [string[], Write[]] = [[], []];
    for (const [key, { isRead, hasNewValue, value, ttl }] of this.#slots) {
      if (isRead) reads.push(key);
      // Copy the value, because a message would carry the whole buffer of which it is a part.
      if (hasNewValue) writes.push([key, value === undefined ? null : new Uint8Array(value), ttl]);
      else if (ttl !== TTL_KEPT) writes.push([key, undefined, ttl]);
    }
    return { reads, writes };
  }

  #slot(key: Uint8Array, name = latin1(key)): Slot {
    let slot = this.#slots.get(name);
    if (slot !== undefined) return slot;
    if (++this.#jobKeys > JOB_KEYS_MAX) throw new JobFailure(`ERR a script may use at most ${JOB_KEYS_MAX} keys`);
    const entry = this.#task.entries.get(name);
    if (entry === undefined) {
      if (isMachineKey(key, 0, this.#task.routing)) throw new JobFailure(MACHINE_KEY);
      const shard = shardOfStored(Buffer.from(key), this.#task.routing);
      if (shard !== (this.shard ??= shard)) throw new JobFailure(CROSS_SHARD);
    }
    const { value, revision, expiry, remainingMs } = entry ?? ABSENT;
    slot = {
      value,
      revision,
      expiry,
      remainingMs,
      isRead: false,
      isReplaced: false,
      hasNewValue: false,
      ttl: TTL_KEPT,
    };
    this.#slots.set(name, slot);
    return slot;
  }

  #read(key: Uint8Array): Slot {
    const name = latin1(key);
    const slot = this.#slot(key, name);
    if (slot.isRead || slot.isReplaced) return slot;
    slot.isRead = true;
    if (!this.#task.entries.has(name)) this.missing.push(name);
    return slot;
  }

  #useClock({ value, ttl }: Slot): void {
    if (value !== undefined && ttl === TTL_KEPT && !this.#task.hasClock) this.needsClock = true;
  }

  #holds({ kind, key, value, operand = 0 }: Item): boolean {
    const slot = this.#read(key);
    const check = kind & ~(ITEM_GUARD | CHECK_NOT);
    if (check === CHECK_EXPIRY || check === CHECK_EXPIRES_WITHIN) this.#useClock(slot);
    if (check === CHECK_EXPIRY) return slot.expiry === operand;
    if (slot.value === undefined || check === CHECK_PRESENT) return slot.value !== undefined;
    if (check === CHECK_EQUALS) return Buffer.compare(slot.value, value as Uint8Array) === 0;
    if (check !== CHECK_EXPIRES_WITHIN) throw new JobFailure(`ERR a script cannot run the kv check ${check}`);
    return slot.expiry !== 0 && slot.remainingMs < operand;
  }

  #operate(item: Item): ItemResult {
    const { kind, key, value = NOTHING, ttl = 0 } = item;
    if (kind === ITEM_PUT) return this.#put(ttl === TTL_KEPT ? this.#read(key) : this.#slot(key), value, ttl);
    const slot = this.#read(key);
    if (kind === ITEM_ADD) return this.#add(slot, value);
    if (kind === ITEM_SPLICE) return this.#splice(slot, item);
    if (slot.value === undefined) return result(KV_NOT_FOUND);
    const { expiry, remainingMs } = slot;
    switch (kind) {
      case ITEM_GET:
        return result(KV_OK, slot.value);
      case ITEM_INSPECT:
        return result(KV_OK, words(expiry, highWord(expiry), remainingMs, highWord(remainingMs), slot.value.length));
      case ITEM_DELETE:
        return this.#put(slot, undefined, 0);
      case ITEM_TOUCH:
        setExpiry(slot, ttl);
        return result(KV_OK);
      case ITEM_COPY:
      case ITEM_MOVE:
        return this.#copy(slot, this.#slot(value), kind === ITEM_MOVE);
      default:
        throw new JobFailure(`ERR a script cannot run the kv operation ${kind}`);
    }
  }

  #put(slot: Slot, value: Uint8Array | undefined, ttl: number): ItemResult {
    this.#jobBytes += (value?.length ?? 0) - (slot.hasNewValue ? (slot.value?.length ?? 0) : 0);
    const max = this.#task.payloadBytesMax;
    if (this.#jobBytes > max) throw new JobFailure(`ERR the script writes more than payloadBytesMax (${max} bytes)`);
    slot.value = value;
    slot.hasNewValue = true;
    slot.isReplaced ||= ttl !== TTL_KEPT;
    if (ttl !== TTL_KEPT) setExpiry(slot, ttl);
    return result(KV_OK);
  }

  #copy(from: Slot, to: Slot, isMove: boolean): ItemResult {
    this.#useClock(from);
    const { value, expiry, remainingMs } = from;
    if (isMove) this.#put(from, undefined, 0);
    this.#put(to, value, endsByTtl(expiry) ? Math.max(1, remainingMs) : expiry);
    to.remainingMs = remainingMs;
    return result(KV_OK);
  }

  #add(slot: Slot, delta: Uint8Array): ItemResult {
    const number = slot.value === undefined ? 0n : parseInt64(slot.value);
    if (number === undefined) return result(KV_NOT_A_NUMBER);
    const sum = number + BigInt(latin1(delta));
    if (!isInt64(sum)) return result(KV_OVERFLOW);
    this.#put(slot, Buffer.from(`${sum}`), TTL_KEPT);
    return result(KV_OK, slot.value);
  }

  #splice(slot: Slot, { value = NOTHING, operand = 0, ttl: lengthMax = 0 }: Item): ItemResult {
    const before = slot.value ?? NOTHING;
    const offset = operand < 0 ? before.length : operand;
    const length = Math.max(before.length, offset + value.length);
    if (length > Math.min(lengthMax, SPLICE_BYTES_MAX)) return result(KV_TOO_LARGE);
    const after = new Uint8Array(length);
    after.set(before);
    after.set(value, offset);
    this.#put(slot, after, TTL_KEPT);
    return result(KV_OK, words(length));
  }
}

/** A time to live starts only at the commit, so until then it stands in for the expiry and does not run down. */
function setExpiry(slot: Slot, ttl: number): void {
  slot.ttl = ttl;
  slot.expiry = ttl;
  if (endsAtDate(ttl)) slot.remainingMs = Math.max(1, dateOf(ttl) - Date.now());
  else slot.remainingMs = ttl === 0 ? -1 : ttl;
}
