/**
 * Counts calls by their owners (key-owners.ts), from their payloads. It is exact for the first calls, and then counts an
 * ever smaller random sample, so its time and memory grow with the logarithm of the load.
 */
import { Prng } from '../../base/prng.ts';
import { ENTRY_KEY_AT, entryEnd, entryKeyEnd, FIRST_ENTRY_AT, isAtomic } from '../atomic-protocol.ts';
import { FOLLOW_PREFIX_BYTES, isFollowQuery } from '../subscription-protocol.ts';
import { EXTENDED_BYTES, isExtended, KEYED_HEADER_BYTES, keyEnd } from '../typed-protocol.ts';
import { CommandCursor, isSingleKey } from './cursor.ts';
import { ownerOfRoutingKey, ownerOfStoredKey } from './key-owners.ts';
import { ITEM_GUARD, KV_ATOMIC, KV_PUTS, SIDECAR_PREFIX_BYTES, sidecarPrefix } from './layout.ts';
import { KV_REQUEST, REQUEST_HEADER_BYTES } from './request.ts';
import { KV_TRIAL, TRIAL_PREFIX_BYTES } from './trial.ts';
import type { KeyForm } from './usage-protocol.ts';

const MARK = sidecarPrefix();
/** The sampling rate halves after this many samples. */
const SAMPLES_PER_RATE = 512;

function hasMark(bytes: Uint8Array, from: number, end: number): boolean {
  for (let i = 0; i < SIDECAR_PREFIX_BYTES; i++) if (bytes[from + i] !== MARK[i]) return false;
  return end - from > SIDECAR_PREFIX_BYTES;
}

export class CallTally {
  /** The estimated number of calls of each owner. */
  readonly counts = new Map<string, number>();
  readonly #form: KeyForm;
  readonly #cursor = new CommandCursor();
  readonly #prng = new Prng(1);
  /** The owners of the sampled call, which counts once for each. */
  readonly #owners = new Set<string | undefined>();
  #samples = 0;
  /** The next sample is `#gap` calls away, and stands for `#weight` calls. */
  #gap = 1;
  #weight = 1;

  constructor(form: KeyForm) {
    this.#form = form;
  }

  /** Counts the calls in the payload `bytes[start, end)`, which may be malformed. */
  note(bytes: Uint8Array, start: number, end: number): void {
    const isTrial = bytes[start + SIDECAR_PREFIX_BYTES] === KV_TRIAL && hasMark(bytes, start, end);
    const from = isTrial ? Math.min(start + TRIAL_PREFIX_BYTES, end) : start;
    const at = hasMark(bytes, from, end) ? from + SIDECAR_PREFIX_BYTES : from;
    if (at === from && this.#form.isKvBeside === true) this.#noteMachineCall(bytes, from, end);
    else if (bytes[at] === KV_REQUEST) this.#noteMachineCall(bytes, from + REQUEST_HEADER_BYTES, end);
    else this.#cursor.walk(bytes, at, end, this.#noteKvCalls);
  }

  #noteMachineCall(bytes: Uint8Array, from: number, end: number): void {
    if (--this.#gap > 0) return;
    const add = (keyAt: number, to: number): void => {
      if (to > keyAt) this.#owners.add(ownerOfRoutingKey(bytes, keyAt, to, this.#form));
    };
    let at = isFollowQuery(bytes, from, end - from) ? from + FOLLOW_PREFIX_BYTES : from;
    if (isAtomic(bytes, at, end - at)) {
      for (at += FIRST_ENTRY_AT; at > 0 && at < end; at = entryEnd(bytes, at, end))
        add(at + ENTRY_KEY_AT, entryKeyEnd(bytes, at, entryEnd(bytes, at, end)));
    } else if (isExtended(bytes, at, end - at))
      add(at + EXTENDED_BYTES + KEYED_HEADER_BYTES, keyEnd(bytes, at + EXTENDED_BYTES, end));
    else if (this.#form.isStoreBacked === true) add(at + KEYED_HEADER_BYTES, keyEnd(bytes, at, end));
    this.#endSample();
  }

  readonly #noteKvCalls = (cursor: CommandCursor): void => {
    while (cursor.nextCommand()) {
      if (cursor.isMalformed) continue;
      if (cursor.op === KV_PUTS) {
        while (cursor.nextItem()) if (--this.#gap === 0) this.#sampleKey(cursor);
      } else if (isSingleKey(cursor.op)) {
        if (--this.#gap === 0) this.#sampleKey(cursor);
      } else if (cursor.op === KV_ATOMIC && --this.#gap === 0) {
        while (cursor.nextItem()) if (!cursor.isCheck && (cursor.kind & ITEM_GUARD) === 0) this.#addKey(cursor);
        this.#endSample();
      }
    }
  };

  #addKey({ bytes, keyAt, keyLength }: CommandCursor): void {
    if (keyLength > 0) this.#owners.add(ownerOfStoredKey(bytes, keyAt, keyAt + keyLength, this.#form));
  }

  #sampleKey(cursor: CommandCursor): void {
    this.#addKey(cursor);
    this.#endSample();
  }

  #endSample(): void {
    for (const owner of this.#owners)
      if (owner !== undefined) this.counts.set(owner, (this.counts.get(owner) ?? 0) + this.#weight);
    this.#owners.clear();
    if (++this.#samples % SAMPLES_PER_RATE === 0) this.#weight *= 2;
    // A fixed gap could always meet the same key of a caller that takes its keys in turn.
    this.#gap = 1 + (this.#prng.next32() % (2 * this.#weight - 1));
  }
}
