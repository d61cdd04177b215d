/**
 * Derives from the members' hellos what all of them must agree on: whether hash tags select the shard. Machine
 * versions are agreed in engine/machine-rollout.
 *
 *   a new node hears:   all undecided ─▶ hash tags      one has decided ─▶ the same      an earlier release ─▶ whole keys
 *
 * A new cluster has no leader until every member has been present (S12), so all decide alike before the first command.
 */

import type { ProposeOptions } from '../../api/options.ts';
import { type Routing, shardOf, tagOf } from '../../api/routing.ts';
import { SynodError } from '../../base/errors.ts';
import { isUpgrade } from '../../machine/kv/protocol/encode.ts';
import type { KeyRule } from '../../transport/connection/hello.ts';
import { resolveTimeout } from '../calls/validate.ts';

/** The routing rule as stored in the node's directory. */
export interface AgreedKeys {
  /** True if a key's hash tag selects its shard. Undefined until a new node has agreed on this with its peers. */
  readonly routesByTag: boolean | undefined;
  decideRouting(byTag: boolean): void;
}

export class FeatureNegotiation {
  readonly #directory: AgreedKeys;
  /** The ids of the other members. */
  #others: readonly number[];
  readonly #rules = new Map<number, KeyRule>();
  readonly #levels = new Map<number, number>();
  #routing: Routing;
  #isOpen: boolean;
  readonly #decided: Promise<Routing>;
  #decide: (routing: Routing) => void = () => {};

  constructor(routing: Routing, others: readonly number[], directory: AgreedKeys) {
    this.#routing = { ...routing, byTag: directory.routesByTag === true };
    this.#others = others;
    this.#directory = directory;
    this.#isOpen = directory.routesByTag === undefined;
    this.#decided = new Promise((resolve) => {
      this.#decide = resolve;
    });
    if (this.#isOpen && others.length === 0) this.#settle(true);
  }

  /** Replaces the list of other members, so that nothing waits for one that was removed. */
  follow(others: readonly number[]): void {
    this.#others = others;
  }

  /** Returns the members that announced a protocol level below `level`. */
  before(level: number): number[] {
    return this.#others.filter((other) => (this.#levels.get(other) ?? level) < level);
  }

  get routing(): Routing | Promise<Routing> {
    return this.#isOpen ? this.#decided : this.#routing;
  }

  /** True while it is undecided whether hash tags apply. */
  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** True if the call depends on something that is not agreed yet: the shard of its key, or support for its command. */
  mustWait(key: string, command?: Uint8Array): boolean {
    return this.#isOpen && (isTagged(key) || (command !== undefined && isUpgrade(command)));
  }

  /** Throws ERR_SYNOD_NO_LEADER for a key with a hash tag while it is undecided whether hash tags apply. */
  shardOf(key: string): number {
    if (!this.#isOpen || !isTagged(key)) return shardOf(key, this.#routing);
    throw new SynodError(
      'ERR_SYNOD_NO_LEADER',
      `The shard of ${JSON.stringify(key)} is not known until this new node has met its peers. Await node.ready() first.`,
    );
  }

  /**
   * Records the routing rule and protocol level from a member's handshake. Returns this node's routing rule if this
   * handshake decided it.
   */
  heard(nodeId: number, keys: KeyRule, level: number): KeyRule | undefined {
    this.#rules.set(nodeId, keys);
    this.#levels.set(nodeId, level);
    if (!this.#isOpen) return undefined;
    if (keys === 'open' && !this.#others.every((other) => this.#rules.get(other) === 'open')) return undefined;
    const byTag = keys !== 'plain';
    this.#settle(byTag);
    return byTag ? 'tag' : 'plain';
  }

  #settle(byTag: boolean): void {
    this.#directory.decideRouting(byTag);
    this.#routing = { ...this.#routing, byTag };
    this.#isOpen = false;
    this.#decide(this.#routing);
  }

  /** Resolves once the routing rule is decided. Rejects if the call times out or is aborted. */
  async decided({ timeout, signal }: ProposeOptions, timeoutMs: number): Promise<void> {
    const timeLimitMs = resolveTimeout(timeout ?? timeoutMs);
    const late = new AbortController();
    // A timer with a longer delay would fire at once.
    const timer = timeLimitMs < 2 ** 31 ? setTimeout(() => late.abort(), timeLimitMs) : undefined;
    const end = AbortSignal.any(signal == null ? [late.signal] : [late.signal, signal]);
    let leave: () => void = () => {};
    const isOver = new Promise<'over'>((resolve) => {
      leave = () => resolve('over');
      end.addEventListener('abort', leave, { once: true });
    });
    try {
      if (!end.aborted && (await Promise.race([this.#decided, isOver])) !== 'over') return;
    } finally {
      clearTimeout(timer);
      end.removeEventListener('abort', leave);
    }
    if (signal?.aborted === true) throw new SynodError('ERR_SYNOD_ABORTED', 'The call was aborted. Nothing was done.');
    throw new SynodError('ERR_SYNOD_TIMEOUT', 'This new node has not met its peers yet. Nothing was done.');
  }
}

/** True if `key` has a hash tag. A non-string returns false here and is rejected later, during routing. */
const isTagged = (key: string): boolean => typeof key === 'string' && tagOf(key) !== key;
