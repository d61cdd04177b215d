/** The reference model of an upgraded kv machine. It uses plain maps, which it sorts for each query. */

import type { AtomicAnswer, HistoryChange, ItemResult, RangeEntry } from '../../src/wire/kv/decode.ts';
import type { Item } from '../../src/wire/kv/encode.ts';
import {
  CHANGE_DELETE,
  CHANGE_EXPIRY,
  CHANGE_PUT,
  CHECK_EQUALS,
  CHECK_PRESENT,
  CHECK_REVISION,
  EXPIRIES_MAX,
  ITEM_CLEAR,
  ITEM_DELETE,
  ITEM_GET,
  ITEM_INCREMENT,
  ITEM_PUT,
  ITEM_TAKE,
  ITEM_TOUCH,
} from '../../src/wire/kv/layout.ts';
import { KV_CONFLICT, KV_NOT_A_NUMBER, KV_NOT_FOUND, KV_OK } from '../../src/wire/kv/single-key.ts';

interface Entry {
  value: string;
  revision: number;
  expiryMs: number;
}

const bytes = (text: string): Uint8Array => new Uint8Array(Buffer.from(text, 'latin1'));
const text = (value: Uint8Array | undefined): string => Buffer.from(value ?? []).toString('latin1');
const byBytes = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0);

export class KvModel {
  readonly entries = new Map<string, Entry>();
  readonly changes: HistoryChange[] = [];
  revision = 0;
  nowMs = 0;
  #hasChanged = false;

  get keys(): string[] {
    return [...this.entries.keys()].sort(byBytes);
  }

  elapse(ms: number): void {
    this.nowMs += ms;
    const due = this.keys.filter((key) => this.#isDue(key));
    due.sort((a, b) => this.#expiry(a) - this.#expiry(b) || byBytes(a, b));
    assertFew(due.length);
    for (const key of due) {
      this.revision += 1;
      this.#drop(key, CHANGE_EXPIRY);
    }
  }

  #expiry(key: string): number {
    return this.entries.get(key)?.expiryMs ?? 0;
  }

  #isDue(key: string): boolean {
    const expiry = this.#expiry(key);
    return expiry > 0 && expiry <= this.nowMs;
  }

  #drop(key: string, kind: number): void {
    this.entries.delete(key);
    this.changes.push({ kind, key: bytes(key), value: bytes(''), revision: this.revision });
  }

  set(key: string, value: string, expiryMs: number): number {
    this.entries.set(key, { value, revision: this.revision, expiryMs });
    this.changes.push({ kind: CHANGE_PUT, key: bytes(key), value: bytes(value), revision: this.revision });
    return this.revision;
  }

  atomic(checks: readonly Item[], operations: readonly Item[], others: readonly Item[]): AtomicAnswer {
    this.#hasChanged = false;
    const failed = checks.flatMap((check, i) => (this.#holds(check) ? [] : [i]));
    const branch = failed.length > 0 ? others : operations;
    if (!branch.every((item) => this.#isSound(item)))
      return { status: KV_NOT_A_NUMBER, revision: this.revision, failed: [], results: [] };
    const results = branch.map((item) => this.#operate(item));
    return { status: failed.length > 0 ? KV_CONFLICT : KV_OK, revision: this.revision, failed, results };
  }

  #holds({ kind, key, value, operand }: Item): boolean {
    const entry = this.entries.get(text(key));
    if (kind === CHECK_REVISION) return (entry?.revision ?? 0) === operand;
    if (kind === CHECK_PRESENT) return entry !== undefined;
    return kind === CHECK_EQUALS && entry?.value === text(value);
  }

  #number(key: Uint8Array): number {
    const value = this.entries.get(text(key))?.value ?? '0';
    return /^-?\d{1,16}$/.test(value) && Number.isSafeInteger(Number(value)) ? Number(value) + 0 : Number.NaN;
  }

  #isSound({ kind, key, operand = 0 }: Item): boolean {
    if (kind === ITEM_INCREMENT) return Number.isSafeInteger(this.#number(key) + operand);
    return kind !== ITEM_TAKE || Number.isSafeInteger(this.#number(key));
  }

  #change(): void {
    if (!this.#hasChanged) this.revision += 1;
    this.#hasChanged = true;
  }

  #put(key: string, value: string, ttl: number): ItemResult {
    this.#change();
    const expiry = ttl === -1 ? this.#expiry(key) : ttl > 0 ? this.nowMs + ttl : 0;
    return { status: KV_OK, revision: this.set(key, value, expiry), value: bytes('') };
  }

  #operate(item: Item): ItemResult {
    const key = text(item.key);
    const entry = this.entries.get(key);
    const missing = { status: KV_NOT_FOUND, revision: 0, value: bytes('') };
    const found = { status: KV_OK, revision: entry?.revision ?? 0, value: bytes('') };
    switch (item.kind) {
      case ITEM_PUT:
        return this.#put(key, text(item.value), item.ttl ?? 0);
      case ITEM_GET:
        return entry === undefined ? missing : { ...found, value: bytes(entry.value) };
      case ITEM_DELETE:
        if (entry === undefined) return missing;
        this.#change();
        this.#drop(key, CHANGE_DELETE);
        return found;
      case ITEM_INCREMENT:
        return this.#increment(item, key, entry);
      case ITEM_TOUCH:
        if (entry === undefined) return missing;
        if (item.operand !== 0 && item.operand !== entry.revision) return { ...found, status: KV_CONFLICT };
        entry.expiryMs = item.ttl === 0 ? 0 : this.nowMs + (item.ttl ?? 0);
        return found;
      case ITEM_TAKE:
        return this.#take(item, key);
      default:
        return this.#clear(item, key);
    }
  }

  #increment(item: Item, key: string, entry: Entry | undefined): ItemResult {
    const sum = this.#number(item.key) + (item.operand ?? 0);
    if (!Number.isSafeInteger(sum))
      return { status: KV_NOT_A_NUMBER, revision: entry?.revision ?? 0, value: bytes('') };
    return { ...this.#put(key, String(sum), entry === undefined ? (item.ttl ?? 0) : -1), value: bytes(String(sum)) };
  }

  #take({ operand = 0, ttl = 0, key: name }: Item, key: string): ItemResult {
    if (Number.isNaN(this.#number(name)))
      return { status: KV_NOT_A_NUMBER, revision: this.entries.get(key)?.revision ?? 0, value: bytes('') };
    const nowUs = 1000 * this.nowMs;
    const full = Math.max(this.#number(name), nowUs) + operand;
    const value = bytes(String(full - nowUs));
    if (full - nowUs > ttl) return { status: KV_NOT_FOUND, revision: 0, value };
    if (operand === 0) return { status: KV_OK, revision: 0, value };
    return { ...this.#put(key, String(full), Math.ceil(full / 1000) - this.nowMs), value };
  }

  #clear({ kind, value }: Item, from: string): ItemResult {
    if (kind !== ITEM_CLEAR) throw new Error('the model knows all operations');
    const inside = this.range(from, text(value));
    assertFew(inside.length);
    if (inside.length > 0) this.#change();
    for (const { key } of inside) this.#drop(text(key), CHANGE_DELETE);
    return { status: KV_OK, revision: inside.length, value: bytes('') };
  }

  range(from: string, to: string): RangeEntry[] {
    return this.keys
      .filter((key) => key >= from && (to === '' || key < to) && !this.#isDue(key))
      .map((key) => {
        const { value, revision } = this.entries.get(key) as Entry;
        return { key: bytes(key), value: bytes(value), revision };
      });
  }
}

function assertFew(count: number): void {
  if (count > EXPIRIES_MAX) throw new Error('the model knows no limit of keys per command');
}
