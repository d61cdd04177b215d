/**
 * The stored values that one index has failed for. While a partition has any, the index cannot be read there, because its
 * answers would be wrong. They are kept as entries whose only part is the partition, so any number of them can be repaired.
 */
import { nameBraceOf } from '../../api/partitions.ts';
import { storedKeyAt, writeParts } from '../../api/wire/kv/index-format.ts';
import type { KeyRange } from '../../api/wire/kv/message-format.ts';
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { printable } from '../../base/printable.ts';
import { WarningLimit } from '../../base/warning-limit.ts';
import type { KeyBuffer } from '../kv-port.ts';
import { EntryTree } from './entry-tree.ts';
import { placeEntry } from './place-entry.ts';
import { sharedPartEnd } from './range-reader.ts';
import { draft, draftView, entryLength, makeRecord, packRecord, unpackEntry } from './record.ts';

export type Warn = (kind: string, describe: () => string) => void;

/** The most values that one index of a shard names in the log per minute. */
const WARNINGS_MAX = 10;
const bound = makeRecord();

export class FailedValues {
  /** Describes the first failure. */
  first: string | undefined = undefined;
  readonly #name: string;
  readonly #warn: Warn;
  readonly #limit = new WarningLimit(WARNINGS_MAX);
  #warnings = 0;
  #tree: EntryTree | undefined = undefined;

  constructor(name: string, warn: Warn) {
    this.#name = name;
    this.#warn = warn;
  }

  get isEmpty(): boolean {
    return this.#tree === undefined;
  }

  get bytes(): number {
    return this.#tree?.bytes ?? 0;
  }

  clear(): void {
    this.#tree = undefined;
  }

  /** `cause` is undefined if the value is sound or gone. Returns true if the partition has begun or ceased to fail. */
  update(stored: KeyBuffer, partition: string | undefined, cause: string | undefined): boolean {
    const prefix = draft.slice(0, writeParts(draft, 0, partition === undefined ? [] : [partition]));
    const wasFailing = this.#firstIn(prefix) !== undefined;
    if (!wasFailing && cause === undefined) return false;
    const tree = (this.#tree ??= new EntryTree());
    draft.set(prefix);
    draft[prefix.length] = 0;
    placeEntry(tree, stored, cause === undefined ? 0 : prefix.length + 1, Number.POSITIVE_INFINITY, undefined, false);
    if (tree.count === 0) this.clear();
    if (!wasFailing) this.#report(Buffer.from(stored.bytes.subarray(0, stored.length)), partition !== undefined, cause);
    return !wasFailing || this.#firstIn(prefix) === undefined;
  }

  /** True if a read must fail, and then logs a value that is to blame. `range` is given if the machine has partitions. */
  refuses(range: KeyRange | undefined): boolean {
    if (this.isEmpty) return false;
    const prefix = range?.from.subarray(0, Math.max(0, sharedPartEnd(range.from, range.to, 0)));
    const entry = this.#firstIn(prefix ?? new Uint8Array(0));
    if (entry === undefined) return false;
    const keyAt = storedKeyAt(entry);
    this.#report(Buffer.from(entry.subarray(keyAt)), keyAt > 1, undefined);
    return true;
  }

  /** Returns an entry that begins with `prefix`. */
  #firstIn(prefix: Uint8Array): Uint8Array | undefined {
    const tree = this.#tree;
    if (tree === undefined) return undefined;
    const candidates = [tree.long?.all[tree.long.rank(prefix)]?.bytes];
    draft.set(prefix);
    packRecord(bound, 0, Math.min(prefix.length, KEY_BYTES_MAX));
    const rank = tree.rank(bound);
    if (rank < tree.count - (tree.long?.all.length ?? 0)) {
      const { leaf, slot } = tree.select(rank);
      const length = entryLength(leaf.words, leaf.positionOf(slot));
      unpackEntry(leaf.words, leaf.positionOf(slot), draftView, length);
      candidates.unshift(draft.slice(0, length));
    }
    return candidates.find((entry) => entry !== undefined && prefix.every((byte, at) => byte === entry[at]));
  }

  #report(stored: Buffer, isPartitioned: boolean, cause: string | undefined): void {
    if (!this.#limit.admits(stored.toString('latin1'))) return;
    const brace = nameBraceOf(stored, 0, stored.length, isPartitioned);
    const key = stored.toString('utf8', 1, brace);
    const value = `the value ${quote(stored.toString('utf8', brace + 1))} of ${quote(isPartitioned ? `{${key.replace('}{', '}')}` : key)}`;
    const text = `the index ${quote(this.#name)} cannot be read, because it failed for ${value}${cause === undefined ? '.' : `: ${quote(cause)}`}`;
    this.first ??= text;
    this.#warn(`index ${this.#name} ${this.#warnings++}`, () => text);
  }
}

/** Keys and errors may hold a user's text, whose line ends and terminal escapes must not take effect in the log. */
function quote(text: string): string {
  return printable(JSON.stringify(text));
}
