/**
 * Implements `update`. The concurrent updates of one key and handle form a chain: each function gets the result of the
 * previous one, and its write is sent at once, on the condition that the key holds that result.
 *
 *   read 7 ─▶ put 8 if the revision is unchanged ─▶ put 9 if it is 8 ─▶ put 10 if it is 9
 *
 * A write succeeds only if the key holds the bytes that its function saw, so each update is correct whatever happens to
 * the others. If another writer breaks the chain, the remaining writes fail and their calls start a new one. A chain
 * that keeps losing claims the key's turn (key-turn.ts). A write with an unknown outcome is never repeated.
 */
import { callQuery, PromiseReceiver } from '../../api/calls.ts';
import type { Codec } from '../../api/codecs.ts';
import { waitWithin } from '../../api/deadline.ts';
import type { ProposeOptions } from '../../api/options.ts';
import type { Field } from '../../api/staging-buffer.ts';
import { fromWords, wordAt } from '../../base/bits.ts';
import type { SynodError } from '../../base/errors.ts';
import { commandWriter, type InlineItem } from '../../machine/kv/protocol/command-writer.ts';
import type { AtomicAnswer } from '../../machine/kv/protocol/decode.ts';
import { CHECK_EQUALS, CHECK_REVISION } from '../../machine/kv/protocol/layout.ts';
import { KV_GET, KV_OK, KV_REPLY_BYTES, KV_REPLY_REVISION_BYTE } from '../../machine/kv/protocol/single-key.ts';
import { Attempts } from './attempts.ts';
import type { StoreContext } from './context.ts';
import { KeyTurn, LOSSES_BEFORE_CLAIM, turnIsFree } from './key-turn.ts';
import { type AnyKey, fieldOfKey, idOfKey } from './keyspace.ts';
import type { KvCalls } from './kv-calls.ts';
import { itemOf, putField } from './operations.ts';
import { TurnQueue } from './turn-queue.ts';
import type { Entry, PutOptions } from './types.ts';
import { decodeField, encodeChanged, fieldAt } from './value-fields.ts';

/** A longer value is not repeated as a condition. Its successor waits for its revision instead. */
const CONDITION_LENGTH_MAX = 1 << 16;
const TURN_CHECK_INDEX = 1;

/** A value of the key, which was either read or sent in a write. */
interface Version {
  /** Undefined if the key does not exist. */
  value: Field | undefined;
  /** Undefined unless the value is known to have been stored. It is 0 if the key does not exist. */
  revision: number | undefined;
  /** The chain's clock when the read or write was sent. */
  sentAt: number;
  /** The `sentAt` of the read from which this version descends. */
  origin: number;
  written: Promise<AtomicAnswer> | undefined;
}

/** What the pending updates of one key and handle share. */
class Chain {
  /** Undefined until the chain first claims the key's turn. */
  turn: KeyTurn | undefined;
  members = 0;
  /** Orders the starts of calls, reads and writes. */
  clock = 0;
  /** The version on which the next update builds. Undefined before the first read and after a failed write. */
  tip: Version | undefined;
  /** The number of times in a row that another writer has broken the chain. */
  losses = 0;
  conditionLengthMax = CONDITION_LENGTH_MAX;
  /** The calls that wait for the turn or for a revision. */
  queue: TurnQueue | undefined;

  get isContested(): boolean {
    return this.losses >= LOSSES_BEFORE_CLAIM;
  }

  /** True if a write can name the tip in its condition. */
  get isReady(): boolean {
    const { tip } = this;
    return tip !== undefined && (tip.revision !== undefined || (tip.value as Field).length <= this.conditionLengthMax);
  }

  /** Abandons the versions that were built on a failed write. Returns false if an earlier failure has done so. */
  breakAt(failed: Version): boolean {
    if (this.tip?.origin !== failed.origin) return false;
    this.tip = undefined;
    return true;
  }
}

const chainsOfHandles = new WeakMap<KvCalls, Map<string, Chain>>();
const readReceivers = new WeakMap<Codec<unknown>, PromiseReceiver<Version>>();

function readReceiver(codec: Codec<unknown>): PromiseReceiver<Version> {
  const known = readReceivers.get(codec);
  if (known !== undefined) return known;
  const receiver = new PromiseReceiver<Version>((bytes, offset, length) => {
    const isFound = bytes[offset] === KV_OK;
    const at = offset + KV_REPLY_REVISION_BYTE;
    const value = isFound ? fieldAt(codec, bytes, offset + KV_REPLY_BYTES, offset + length) : undefined;
    const revision = isFound ? fromWords(wordAt(bytes, at), wordAt(bytes, at + 4)) : 0;
    return { value, revision, sentAt: 0, origin: 0, written: undefined };
  });
  readReceivers.set(codec, receiver);
  return receiver;
}

/** One call of `update`. The constructor throws for an invalid key, and `run` must follow it at once. */
export class Update {
  readonly #store: StoreContext;
  readonly #codec: Codec<unknown>;
  readonly #name: Field;
  readonly #route: string;
  readonly #options: PutOptions | undefined;
  readonly #attempts: Attempts;
  readonly #chains: Map<string, Chain>;
  readonly #chain: Chain;
  #isQueued = false;
  /** True once the command has proved too large to carry anything but the value and its revision. */
  #isBare = false;

  constructor(store: StoreContext, key: AnyKey, options: PutOptions | undefined) {
    const { calls } = store;
    this.#store = store;
    this.#codec = store.codecOf(key);
    this.#name = fieldOfKey(store.keys, key);
    this.#route = typeof this.#name === 'string' ? this.#name : store.keys.route(key);
    this.#options = options && { ...options };
    this.#attempts = new Attempts(calls, options);
    let chains = chainsOfHandles.get(calls);
    if (chains === undefined) {
      chains = new Map();
      chainsOfHandles.set(calls, chains);
    }
    this.#chains = chains;
    const id = idOfKey(this.#name);
    let chain = chains.get(id);
    if (chain === undefined) {
      chain = new Chain();
      chains.set(id, chain);
    }
    this.#chain = chain;
    chain.members += 1;
  }

  async run(change: (value: unknown) => unknown): Promise<Entry<unknown>> {
    const chain = this.#chain;
    const startedAt = ++chain.clock;
    /** The function must next see a version that was sent after this time. */
    let freshAfter = 0;
    try {
      for (;;) {
        const sentAt = ++chain.clock;
        const needsRead = chain.tip === undefined ? !chain.isContested : chain.tip.sentAt < freshAfter;
        // The function never runs before `update` has returned, so this also waits if there is nothing to read.
        const read = await (needsRead ? this.#read() : undefined);
        if (read !== undefined) this.#offer(read, sentAt, freshAfter);
        while (!chain.isReady) await this.#prepareTip();
        const base = chain.tip as Version;
        let field: Field;
        let value: unknown;
        try {
          field = encodeChanged(this.#codec, base.value, change);
          // The result is decoded before the write, because ERR_SYNOD_VALUE means that nothing was written.
          value = decodeField(this.#codec, field);
        } catch (error) {
          // The error counts only if the key really had that value at some time during this call.
          this.#leaveQueue();
          if (base.revision === undefined) await this.#settled(base);
          if (base.revision !== undefined && base.sentAt > startedAt) throw error;
          freshAfter = startedAt;
          continue;
        }
        const version = this.#write(base, field);
        let answer: AtomicAnswer | undefined;
        try {
          answer = await version.written;
        } catch (error) {
          this.#onFailure(version, error);
        }
        chain.turn?.release();
        if (answer?.status === KV_OK) {
          chain.losses = 0;
          version.revision = answer.revision;
          return { value, revision: answer.revision };
        }
        if (answer !== undefined) this.#onConflict(version, answer);
      }
    } catch (error) {
      throw this.#attempts.explain(error, 'Nothing was written.');
    } finally {
      this.#leaveQueue();
      chain.members -= 1;
      if (chain.members === 0) {
        chain.turn?.release();
        this.#chains.delete(idOfKey(this.#name));
      }
    }
  }

  #read(): Promise<Version> {
    return this.#attempts.isUnlimited ? this.#get(undefined) : this.#attempts.wait(this.#get.bind(this));
  }

  #get(options: ProposeOptions | undefined): Promise<Version> {
    const query = commandWriter.singleKey(KV_GET, this.#name, '');
    return callQuery(this.#store.calls, this.#route, query, readReceiver(this.#codec), options);
  }

  /** Starts a new chain from a read, unless another call has done so meanwhile. */
  #offer(read: Version, sentAt: number, freshAfter: number): void {
    const chain = this.#chain;
    if (chain.tip !== undefined && chain.tip.sentAt >= freshAfter) return;
    read.sentAt = sentAt;
    read.origin = sentAt;
    chain.tip = read;
  }

  /** Takes one step towards a tip on which a write can build. One call at a time does so, and the others wait. */
  async #prepareTip(): Promise<void> {
    const chain = this.#chain;
    const attempts = this.#attempts;
    if (!this.#isQueued) {
      chain.queue ??= new TurnQueue();
      await chain.queue.enter(this, attempts.limits);
      this.#isQueued = true;
      return attempts.resume();
    }
    if (chain.tip !== undefined) return this.#settled(chain.tip);
    if (chain.losses > LOSSES_BEFORE_CLAIM) await attempts.backOff(chain.losses - LOSSES_BEFORE_CLAIM);
    if (chain.isContested) {
      chain.turn ??= new KeyTurn(this.#store.calls, this.#route);
      await chain.turn.claim(attempts);
    }
    const sentAt = ++chain.clock;
    this.#offer(await this.#read(), sentAt, 0);
  }

  #leaveQueue(): void {
    if (this.#isQueued) this.#chain.queue?.leave(this);
    this.#isQueued = false;
  }

  /** Waits for the outcome of another call's write. That call records the outcome first, because it has waited longer. */
  async #settled({ written }: Version): Promise<void> {
    const outcome = Promise.allSettled([written]);
    await this.#attempts.wait((step) => waitWithin(outcome, this.#store.calls.limits(step)));
  }

  #write(base: Version, value: Field): Version {
    const chain = this.#chain;
    const name = this.#name;
    const options = this.#options;
    const operations = [putField(name, value, options, true)];
    const condition: InlineItem =
      base.revision === undefined
        ? itemOf(CHECK_EQUALS, name, base.value)
        : itemOf(CHECK_REVISION, name, undefined, base.revision);
    const checks =
      this.#isBare || chain.turn?.isHeld ? [condition] : [condition, turnIsFree(this.#store.calls, this.#route)];
    const written = this.#attempts.commit(this.#store, this.#route, { checks, operations }, options?.held);
    chain.tip = { value, revision: undefined, sentAt: ++chain.clock, origin: base.origin, written };
    this.#leaveQueue();
    return chain.tip;
  }

  /** Throws `error`, unless the command may fit once it has shorter conditions. */
  #onFailure(version: Version, error: unknown): void {
    this.#chain.breakAt(version);
    if (this.#isBare || (error as SynodError)?.code !== 'ERR_SYNOD_PAYLOAD_TOO_LARGE') throw error;
    this.#isBare = true;
    this.#chain.conditionLengthMax = -1;
  }

  #onConflict(version: Version, { failed }: AtomicAnswer): void {
    const chain = this.#chain;
    if (chain.breakAt(version))
      chain.losses = Math.max(chain.losses + 1, failed.includes(TURN_CHECK_INDEX) ? LOSSES_BEFORE_CLAIM : 0);
    this.#attempts.conflicts += 1;
    this.#attempts.resume();
  }
}
