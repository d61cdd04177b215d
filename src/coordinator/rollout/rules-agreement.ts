/**
 * Tracks the level of rules (base/rules) that the members support, and the level that the local shards have reached.
 *
 *   all members connected with the level ─▶ leaders log it ─▶ a shard applies it ─▶ directory, later handshakes
 */
import { LATEST_RULES, OLDEST_PEER_RULES, RULES_06 } from '../../base/rules.ts';

export class RulesAgreement {
  /** The level that each member asked for at its last handshake, by node id. */
  readonly #supported = new Map<number, number>();
  readonly #down = new Set<number>();
  readonly #shards: number[];
  readonly #latest: number;
  #applied = RULES_06;

  /** `latest` is the highest level that this node asks for. */
  constructor(shards: number, latest = LATEST_RULES) {
    this.#latest = latest;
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

  /**
   * Returns the highest level that all support. A member that is down may be returning to the previous release. One below
   * OLDEST_PEER_RULES does not count, because it cannot connect.
   */
  supportedBy(members: readonly number[]): number {
    const levels = members.map((id) => (this.#down.has(id) ? 0 : (this.#supported.get(id) ?? 0)));
    return Math.max(OLDEST_PEER_RULES, Math.min(this.#latest, ...levels));
  }
}
