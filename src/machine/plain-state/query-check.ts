/** Detects a query that changes a plain state, by hashing the state before and after it. Only tests can afford that. */
import { inspect } from 'node:util';
import { finishSteps } from '../../base/steps.ts';
import { fingerprintState } from './state-fingerprint.ts';

/**
 * The checks may visit this many values at first, which takes about a second, and this many more for each query. A test
 * with a large state and many reads therefore has only a sample of them checked.
 */
const FIRST_VALUES = 5_000_000;
const VALUES_PER_QUERY = 2000;
const QUERY_LENGTH_MAX = 200;

export class QueryCheck {
  #credit = FIRST_VALUES;

  /** Call this before a query. Returns the state's hash, or undefined if this query is not checked. */
  before(state: unknown): number | undefined {
    this.#credit = Math.min(FIRST_VALUES, this.#credit + VALUES_PER_QUERY);
    return this.#credit > 0 ? this.#hash(state) : undefined;
  }

  hasChanged(state: unknown, before: number | undefined): boolean {
    return before !== undefined && this.#hash(state) !== before;
  }

  #hash(state: unknown): number | undefined {
    const { hash, cost } = finishSteps(fingerprintState(state));
    this.#credit -= cost;
    return hash;
  }
}

export function describeChangingQuery(query: unknown): string {
  const text = inspect(query, { depth: 3, breakLength: Number.POSITIVE_INFINITY }).slice(0, QUERY_LENGTH_MAX);
  return `query changed the state when it answered ${text}. A query runs on one replica only, so the replicas would diverge. Change a copy instead, as in [...state.jobs].sort().`;
}
