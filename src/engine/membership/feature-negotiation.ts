/**
 * What the members of a cluster must agree upon before this node may act on it, from what each says in its hellos: by what the shard of a key is found, and whether all
 * understand the commands of an upgraded kv machine.
 *
 *   new node ── hello: open ──▶ the others:   all open ─▶ the part within {…}      one decided ─▶ as that one      one of an earlier version ─▶ the whole key
 *
 * Nobody can lead a new cluster before every member was there (S12), so all decide alike, and no command comes before that.
 */

import type { ProposeOptions } from '../../api/options.ts';
import { type Routing, shardOf, tagOf } from '../../api/routing.ts';
import { SynodError } from '../../base/errors.ts';
import { isUpgrade, upgradeVersion } from '../../machine/kv/protocol/encode.ts';
import { KV_VERSION_LATEST } from '../../machine/kv/protocol/layout.ts';
import type { KeyRule } from '../../transport/connection/hello.ts';
import { resolveTimeout } from '../calls/validate.ts';

/** Of the first version that knows the upgrade of the kv machine (LEVEL of transport/connection/hello). */
const UPGRADE_LEVEL = 1;
/** The first level that knows version 3 of the kv machine. */
const LATEST_UPGRADE_LEVEL = 3;

/** What a node's directory says, and keeps. */
export interface AgreedKeys {
  /** Undefined while the node is new. */
  readonly routesByTag: boolean | undefined;
  decideRouting(byTag: boolean): void;
}

export class FeatureNegotiation {
  readonly #directory: AgreedKeys;
  /** By id, without this node. */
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

  /** The members are others from now on: nobody waits for what one that left would have said. */
  follow(others: readonly number[]): void {
    this.#others = others;
  }

  /** Members that said that they are of a version before `level`. */
  before(level: number): number[] {
    return this.#others.filter((other) => (this.#levels.get(other) ?? level) < level);
  }

  get routing(): Routing | Promise<Routing> {
    return this.#isOpen ? this.#decided : this.#routing;
  }

  /** It is not known yet what `{…}` in a key means. */
  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** What decides on the call is not agreed yet: the shard of its key, or whether it is understood. */
  mustWait(key: string, command?: Uint8Array): boolean {
    return this.#isOpen && (isTagged(key) || (command !== undefined && isUpgrade(command)));
  }

  /** With `{…}` only once it is agreed whether that counts. */
  shardOf(key: string): number {
    if (!this.#isOpen || !isTagged(key)) return shardOf(key, this.#routing);
    throw new SynodError(
      'ERR_SYNOD_NO_LEADER',
      `The shard of ${JSON.stringify(key)} is not known before this new node has met the others: await node.ready().`,
    );
  }

  /** What a member said; returns what is decided by that. */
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

  /** Resolves once the shard of a key is known; rejects when the call's time is over, or it is aborted. */
  async decided({ timeout, signal }: ProposeOptions, timeoutMs: number): Promise<void> {
    const patienceMs = resolveTimeout(timeout ?? timeoutMs);
    const late = new AbortController();
    const timer = Number.isFinite(patienceMs) ? setTimeout(() => late.abort(), patienceMs) : undefined;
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
    if (signal?.aborted === true) throw new SynodError('ERR_SYNOD_ABORTED', 'Aborted: nothing was done.');
    throw new SynodError('ERR_SYNOD_TIMEOUT', 'This new node has not met the others yet: nothing was done.');
  }

  /** Why a command must wait: members of an earlier version would answer it otherwise, and replicas that differ stop. */
  refusalOf(command: Uint8Array): SynodError | undefined {
    if (!isUpgrade(command)) return undefined;
    const level = upgradeVersion(command) === KV_VERSION_LATEST ? LATEST_UPGRADE_LEVEL : UPGRADE_LEVEL;
    const missing = this.#others.filter((other) => (this.#levels.get(other) ?? 0) < level);
    if (missing.length === 0 || (level === UPGRADE_LEVEL && this.#routing.byTag)) return undefined;
    return new SynodError(
      'ERR_SYNOD_UPGRADING',
      `This call needs every node at this version, and node ${missing.join(', ')} did not say so yet: start all with it once, then try again. Nothing was done.`,
    );
  }
}

/** A key that is none is refused by whoever looks for its shard. */
const isTagged = (key: string): boolean => typeof key === 'string' && tagOf(key) !== key;
