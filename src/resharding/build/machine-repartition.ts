/**
 * Redistributes the state of a user machine from N old shards to M new ones, through the entries that the machine
 * exports. An image is the serialized state of one shard.
 *
 *   old image ─ restore ─▶ exportByKey ─▶ entries by new shard ─▶ importByKey ─ snapshot ─▶ new image
 */

import { inspect } from 'node:util';
import { SynodError } from '../../base/errors.ts';
import { quoteMachine } from '../../base/machine-quotes.ts';
import { differenceOf } from '../../machine/plain-state/state-difference.ts';
import { cannotReshard, keyInTwoShards, showKey } from '../refusals.ts';
import type { Entry, KeyedInstance, KeyedMachine } from './keyed-machine.ts';
import type { Placement } from './placement.ts';

const ENTRIES_PER_STEP = 1024;
const NOTHING = new Uint8Array(0);

/** The exported entries that move from one old shard (`source`) to one new shard. */
interface Share {
  source: number;
  logTimeMs: number;
  entries: Entry[];
}

/** The machine's part of a new shard. `hash` is that of its values, if it was asked for and the state has one. */
export interface BuiltState {
  chunks: readonly Uint8Array[];
  hash?: number | undefined;
}

export class MachineRepartition {
  readonly #machine: KeyedMachine;
  readonly #placement: Placement;
  readonly #shares: Share[][];
  #entries = 0;
  /**
   * The first old shard found whose state differs from the initial state although `exportByKey` yielded no entry for
   * it.
   */
  #unexported: number | undefined;
  /** Describes the first old shard whose entries do not reproduce its state. */
  #difference: string | undefined;
  /** The total size of the old shards' serialized state. It serves as an estimate of the new shards' total size. */
  imageBytes = 0;

  constructor(machine: KeyedMachine, placement: Placement) {
    this.#machine = machine;
    this.#placement = placement;
    this.#shares = Array.from({ length: placement.plan.to }, () => []);
  }

  /**
   * Restores the state of the old shard `source` from `chunks`, exports its entries, and assigns each entry to its new
   * shard. The generator yields regularly, so that the event loop can run.
   */
  *read(source: number, logTimeMs: number, chunks: readonly Uint8Array[]): Generator<void> {
    for (const { length } of chunks) this.imageBytes += length;
    let method = 'restore';
    try {
      const instance = this.#machine.create(source);
      yield* instance.restore(chunks);
      if (instance.state !== undefined)
        this.#difference ??= yield* this.#compareRebuilt(source, chunks, instance.state());
      method = 'exportByKey';
      let count = 0;
      for (const entry of instance.entries()) {
        const [key, value] = checkedEntry(entry);
        const shares = this.#shares[this.#placement.ofRoute(source, key)];
        if (shares.at(-1)?.source !== source) shares.push({ source, logTimeMs, entries: [] });
        shares[shares.length - 1].entries.push([key, value]);
        if (++count % ENTRIES_PER_STEP === 0) yield;
      }
      this.#entries += count;
      method = 'snapshot';
      if (this.#entries === 0 && !bytesOf(instance).equals(bytesOf(this.#machine.create(source))))
        this.#unexported ??= source;
    } catch (cause) {
      throw failed(method, `old shard ${source}`, cause);
    }
  }

  /**
   * Imports all entries of an old shard into a new state, and describes where that differs from `state`. The entries
   * come from a second copy, because both methods may change the values that they handle.
   */
  *#compareRebuilt(source: number, chunks: readonly Uint8Array[], state: unknown): Generator<void, string | undefined> {
    const [copy, rebuilt] = [this.#machine.create(source), this.#machine.create(source)];
    yield* copy.restore(chunks);
    let method = 'exportByKey';
    try {
      let count = 0;
      for (const entry of copy.entries()) {
        const checked = checkedEntry(entry);
        method = 'importByKey';
        rebuilt.add(checked, 0);
        method = 'exportByKey';
        if (++count % ENTRIES_PER_STEP === 0) yield;
      }
    } catch (cause) {
      throw failed(method, `old shard ${source}`, cause);
    }
    const place = yield* differenceOf(state, rebuilt.state?.());
    return place && `${place} in the old shard ${source}`;
  }

  /** Throws ERR_SYNOD_RESHARD if resharding would lose or change a part of the state. */
  check(): void {
    if (this.#entries === 0 && this.#unexported !== undefined) {
      throw cannotReshard(
        `exportByKey yielded no entries, although the state of shard ${this.#unexported} is not the initial one. It must yield the whole state.`,
      );
    }
    if (this.#difference === undefined) return;
    throw cannotReshard(
      `exportByKey and importByKey do not reproduce ${this.#difference}. Export the whole state, and let importByKey rebuild each part of it, with arrays in their order.`,
    );
  }

  /**
   * Builds the serialized state of a new shard by importing its entries, and yields regularly so that the event loop
   * can run. `logTimeMs` is the starting value of the shard's replicated clock. Call it only once per shard, because it
   * discards the entries.
   */
  *build(shard: number, logTimeMs: number, isHashed: boolean): Generator<void, BuiltState> {
    const sources = new Map<string, number>();
    let method = 'importByKey';
    try {
      const instance = this.#machine.create(shard);
      let count = 0;
      for (const share of this.#shares[shard].splice(0)) {
        for (const entry of share.entries) {
          const first = sources.get(entry[0]) ?? share.source;
          if (first !== share.source) throw keyInTwoShards(entry[0], [first, share.source]);
          sources.set(entry[0], first);
          instance.add(entry, logTimeMs - share.logTimeMs);
          if (++count % ENTRIES_PER_STEP === 0) yield;
        }
      }
      method = 'snapshot';
      const chunks = Array.from(instance.snapshot(), (chunk) => (chunk.length === 0 ? NOTHING : new Uint8Array(chunk)));
      method = 'restore or exportByKey';
      yield* this.#verify(shard, chunks, sources);
      return { chunks, hash: isHashed ? yield* instance.hash() : undefined };
    } catch (cause) {
      throw failed(method, `new shard ${shard}`, cause);
    }
  }

  /**
   * Checks that a new shard's serialized state can be restored and contains every key in `missing`, because the old
   * data is deleted after resharding. Keys that are found are removed from `missing`.
   */
  *#verify(shard: number, chunks: readonly Uint8Array[], missing: Map<string, number>): Generator<void> {
    const instance = this.#machine.create(shard);
    // Pass copies, because the machine may keep and modify the chunks from which it restores.
    yield* instance.restore(chunks.map((chunk) => chunk.slice()));
    for (const [key] of instance.entries()) missing.delete(key);
    const [example] = missing.keys();
    if (example === undefined) return;
    throw cannotReshard(
      `${missing.size} of the keys that importByKey received are missing from the new shard ${shard}, for example ${showKey(example)}. It must keep every entry, and snapshot must store it.`,
    );
  }
}

function checkedEntry(entry: unknown): Entry {
  if (!Array.isArray(entry)) throw new TypeError(`Expected [key, value], but it yielded ${inspect(entry)}.`);
  const [key, value] = entry;
  if (typeof key === 'string' && key !== '') return [key, value];
  throw new TypeError(`Expected a routing key, but it yielded ${inspect(key)}.`);
}

const bytesOf = (instance: KeyedInstance): Buffer =>
  Buffer.concat(Array.from(instance.snapshot(), (chunk) => new Uint8Array(chunk)));

function failed(method: string, shard: string, cause: unknown): SynodError {
  if (cause instanceof SynodError && cause.code === 'ERR_SYNOD_RESHARD') return cause;
  const message = (cause instanceof Error ? String(cause.message) : inspect(cause)).replace(/\.$/, '');
  return cannotReshard(`the machine's ${method} failed for the ${shard}, where ${quoteMachine(message)}.`, cause);
}
