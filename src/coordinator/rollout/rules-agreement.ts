/**
 * Tracks the level of rules (base/rules) that the members support, and the level that the local shards have reached.
 *
 *   all members connected with the level ─▶ leaders log it ─▶ a shard applies it ─▶ directory, later handshakes
 */
import { LATEST_RULES, RULES_06 } from '../../base/rules.ts';

export class RulesAgreement {
  /** The highest level that each connected member supports, by node id. */
  readonly #supported = new Map<number, number>();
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

  /** `level` is undefined for a member that is down, because it may be returning to the previous release. */
  onMember(nodeId: number, level: number | undefined): void {
    this.#supported.set(nodeId, level ?? RULES_06);
  }

  /** Returns the highest level that this node and all of `members` support. */
  supportedBy(members: readonly number[]): number {
    return Math.min(LATEST_RULES, ...members.map((id) => this.#supported.get(id) ?? RULES_06));
  }
}
