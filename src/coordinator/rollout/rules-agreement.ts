/**
 * Tracks the level of rules (base/rules) that the members support, and the level that the local shards have reached.
 *
 *   all members connected with the level ─▶ leaders log it ─▶ a shard applies it ─▶ directory, later handshakes
 */
import { LATEST_RULES, RULES_06 } from '../../base/rules.ts';

export class RulesAgreement {
  /** The level that each member announced at its last handshake, by node id. */
  readonly #supported = new Map<number, number>();
  readonly #down = new Set<number>();
  readonly #shards: number[];
  #applied = RULES_06;

  constructor(shards: number) {
    this.#shards = new Array<number>(shards).fill(RULES_06);
  }

  /** The level that every local shard has reached. A command that is sent now is applied at this level or a higher one. */
  get applied(): number {
    return this.#applied;
  }

  appliedIn(shard: number): number {
    return this.#shards[shard];
  }

  onApplied(shard: number, level: number): void {
    this.#shards[shard] = Math.max(this.#shards[shard], level);
    if (!this.#shards.includes(this.#applied)) this.#applied = Math.min(...this.#shards);
  }

  onHandshake(nodeId: number, level: number): void {
    this.#supported.set(nodeId, level);
    this.#down.delete(nodeId);
  }

  onLink(nodeId: number, isUp: boolean): void {
    if (isUp) this.#down.delete(nodeId);
    else this.#down.add(nodeId);
  }

  /** Returns the highest level that all support. A member that is down may be returning to the previous release. */
  supportedBy(members: readonly number[]): number {
    return Math.min(LATEST_RULES, ...members.map((id) => (this.#down.has(id) ? RULES_06 : this.#levelOf(id))));
  }

  #levelOf(nodeId: number): number {
    return this.#supported.get(nodeId) ?? RULES_06;
  }
}
