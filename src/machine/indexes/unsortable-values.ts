/**
 * The stored values that one index cannot sort. It names them in the log, and keeps their keys, so that their count falls
 * with each repair. The keys are entries, whose memory can be counted, and whose ranks tell where the faults are. Each has
 * the parts of its value up to the first unsortable one, or none if the value is left out.
 */
import { nameBraceOf } from '../../api/partitions.ts';
import { printable } from '../../base/printable.ts';
import { WarningLimit } from '../../base/warning-limit.ts';
import type { KeyBuffer } from '../kv-port.ts';
import { EntryTree } from './entry-tree.ts';
import { placeEntry } from './place-entry.ts';
import { draft } from './record.ts';

export type Warn = (kind: string, describe: () => string) => void;

/** The most values that one index of a shard names in the log per minute. */
const WARNINGS_MAX = 10;

export class UnsortableValues {
  /** Describes the first such value. */
  first: string | undefined = undefined;
  /** Describes the last value that was left out and logged, or only the index if none was logged. */
  lastLeftOut: string;
  readonly #name: string;
  readonly #warn: Warn;
  readonly #limit = new WarningLimit(WARNINGS_MAX);
  #warnings = 0;
  #keys: EntryTree | undefined = undefined;

  constructor(name: string, warn: Warn) {
    this.#name = name;
    this.#warn = warn;
    this.lastLeftOut = `the index ${quote(name)} leaves out a value for which by or the codec throws`;
  }

  get keys(): EntryTree | undefined {
    return this.#keys;
  }

  get count(): number {
    return this.#keys?.count ?? 0;
  }

  get bytes(): number {
    return this.#keys?.bytes ?? 0;
  }

  clear(): void {
    this.#keys = undefined;
  }

  /** Adds a stored key with its parts, or for undefined removes it. Returns true if it is new. */
  update(stored: KeyBuffer, parts: Uint8Array | undefined): boolean {
    const keys = (this.#keys ??= new EntryTree());
    const before = keys.count;
    if (parts !== undefined) draft.set([...parts, 0]);
    placeEntry(keys, stored, parts === undefined ? 0 : parts.length + 1, Number.POSITIVE_INFINITY, undefined, false);
    if (keys.count === 0) this.clear();
    return keys.count > before;
  }

  /** `describeCause` is called only for a warning. */
  report({ bytes, length }: KeyBuffer, isPartitioned: boolean, isLeftOut: boolean, describeCause: () => string): void {
    const stored = Buffer.from(bytes.subarray(0, length));
    if (!this.#limit.admits(stored.toString('latin1'))) return;
    const brace = nameBraceOf(stored, 0, length, isPartitioned);
    const key = stored.toString('utf8', 1, brace);
    const value = `the value ${quote(stored.toString('utf8', brace + 1))} of ${quote(isPartitioned ? `{${key.replace('}{', '}')}` : key)}`;
    const effect = isLeftOut ? 'leaves it out' : 'takes null for that part';
    const text = `the index ${quote(this.#name)} cannot sort ${value}, and ${effect}: ${quote(describeCause())}`;
    this.first ??= text;
    if (isLeftOut) this.lastLeftOut = text;
    this.#warn(`index ${this.#name} ${this.#warnings++}`, () => text);
  }
}

/** Keys and errors may hold a user's text, whose line ends and terminal escapes must not take effect in the log. */
function quote(text: string): string {
  return printable(JSON.stringify(text));
}
