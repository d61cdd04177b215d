/**
 * Uses the members' handshakes to agree on how keys map to shards: by a key's hash tag (its `{…}` part) or by the whole
 * key. Machine versions are agreed separately, in coordinator/rollout/machine-rollout.
 *
 *   a new node hears:   all undecided ─▶ hash tags      one has decided ─▶ the same
 *
 * A new cluster elects no leader until every member has been present (rule S12), so all members reach the same decision
 * before the first command.
 */

import { limitsOf, waitWithin } from '../../api/deadline.ts';
import type { CallOptions } from '../../api/options.ts';
import { type Routing, shardOf, tagOf } from '../../api/routing.ts';
import { SynodError } from '../../base/errors.ts';
import type { KeyRule } from '../../transport/connection/hello.ts';
import { resolveTimeout, validateCallOptions } from '../calls/validate.ts';

/** The cluster's decision on whether a key's hash tag selects its shard, as stored in the node's data directory. */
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

  /**
   * Replaces the list of other members after a membership change, so that the negotiation does not wait for a handshake
   * from a removed member.
   */
  follow(others: readonly number[]): void {
    this.#others = others;
  }

  get routing(): Routing | Promise<Routing> {
    return this.#isOpen ? this.#decided : this.#routing;
  }

  /** True while this new node has not yet agreed with its peers on whether a key's hash tag selects its shard. */
  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** True if the key has a hash tag, so that its shard is not known until this new node has met its peers. */
  mustWait(key: string): boolean {
    return this.#isOpen && isTagged(key);
  }

  /** Throws ERR_SYNOD_NO_LEADER for a key with a hash tag while it is undecided whether hash tags apply. */
  shardOf(key: string): number {
    if (!this.#isOpen || !isTagged(key)) return shardOf(key, this.#routing);
    throw new SynodError(
      'ERR_SYNOD_NO_LEADER',
      `The shard of ${JSON.stringify(key)} is not known until this new node has connected to its peers. Await ` +
        'node.ready() first.',
    );
  }

  /** Records how a member maps keys to shards. Returns this node's rule if that settles it. */
  heard(nodeId: number, keys: KeyRule): KeyRule | undefined {
    this.#rules.set(nodeId, keys);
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

  /** Releases the calls that still wait. The node must be closed, so that it refuses them. Nothing is stored. */
  close(): void {
    this.#isOpen = false;
    this.#decide(this.#routing);
  }

  /**
   * Resolves once the members have agreed on how keys map to shards. Rejects if the timeout expires or the signal is
   * aborted first.
   */
  async decided(options: CallOptions, timeoutMs: number): Promise<void> {
    const invalid = validateCallOptions(options);
    if (invalid !== undefined) throw invalid;
    await waitWithin(this.#decided, limitsOf(options, resolveTimeout(timeoutMs)), { late: notConnected });
  }
}

function notConnected(): SynodError {
  return new SynodError('ERR_SYNOD_TIMEOUT', 'This new node has not connected to its peers yet. Nothing was done.');
}

/** True if `key` has a hash tag. A non-string returns false here and is rejected later, during routing. */
const isTagged = (key: string): boolean => typeof key === 'string' && tagOf(key) !== key;
