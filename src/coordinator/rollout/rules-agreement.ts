/**
 * Tracks the rules (base/rules) that the members support, and those that the local shards have reached.
 *
 *   all members connected with the rules ─▶ leaders log them ─▶ a shard applies them ─▶ directory, later handshakes
 */
import { commonRules, LATEST_RULES, OLDEST_PEER_RULES, RULES_06, uniteRules } from '../../base/rules.ts';

export class RulesAgreement {
  /** The rules that each member asked for at its last handshake, by node id. */
  readonly #supported = new Map<number, number>();
  readonly #down = new Set<number>();
  readonly #shards: number[];
  readonly #latest: number;
  #applied = RULES_06;

  /** `latest` are the rules that this node asks for. */
  constructor(shards: number, latest = LATEST_RULES) {
    this.#latest = latest;
    this.#shards = new Array<number>(shards).fill(RULES_06);
  }

  /** The rules that every local shard has reached. A command that is sent now is applied with at least these. */
  get applied(): number {
    return this.#applied;
  }

  appliedIn(shard: number): number {
    return this.#shards[shard];
  }

  onApplied(shard: number, rules: number): void {
    this.#shards[shard] = uniteRules(this.#shards[shard], rules);
    if (!this.#shards.includes(this.#applied)) this.#applied = this.#shards.reduce(commonRules);
  }

  onHandshake(nodeId: number, rules: number): void {
    this.#supported.set(nodeId, rules);
    this.#down.delete(nodeId);
  }

  onLink(nodeId: number, isUp: boolean): void {
    if (isUp) this.#down.delete(nodeId);
    else this.#down.add(nodeId);
  }

  /**
   * Returns the rules that all support. A member that is down may be returning to PREVIOUS_RELEASE. One below
   * OLDEST_PEER_RULES does not count, because it cannot connect.
   */
  supportedBy(members: readonly number[]): number {
    const asked = members.map((id) => (this.#down.has(id) ? 0 : (this.#supported.get(id) ?? 0)));
    return Math.max(OLDEST_PEER_RULES, asked.reduce(commonRules, this.#latest));
  }
}
