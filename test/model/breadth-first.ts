/**
 * Searches the states of a model breadth first, so that a violation comes with the shortest path to it.
 *
 *   first state ─▶ every step ─▶ check ─▶ keep the new states ─▶ … ─▶ nothing new: the rules hold in this scenario
 */
import { type State, States } from './states.ts';

export interface Model {
  /** The number of words that are stored per state. */
  words: number;
  first(): State;
  /** Calls `visit` with each successor of `state`, a function that describes the step, and what the step violates. */
  eachStep(state: State, visit: (next: State, describe: () => string, violation: string) => void): void;
  /** Returns the state that stands for all that differ only in the names of members. It may overwrite `state`. */
  representative(state: State): State;
  /** True if the state shows that the search has reached the situation that it is about. */
  isGoal(state: State): boolean;
}

export interface Found {
  violation: string;
  /** The steps that lead to the violation. */
  trace: readonly string[];
  states: number;
  depth: number;
  /** True if every state was seen. */
  isWhole: boolean;
  /** The number of goal states. A search that finds none proves nothing. */
  arrived: number;
}

/** Stops at the first violation, or after `limit` states. */
export function searchBreadthFirst(model: Model, limit: number): Found {
  const states = new States(model.words);
  const current = model.first().slice();
  states.add(current, -1);
  let violation = '';
  let depth = 0;
  for (let n = 0, levelEnd = 1; n < states.count && violation === '' && states.count < limit; n++) {
    if (n === levelEnd) [depth, levelEnd] = [depth + 1, states.count];
    current.set(states.at(n));
    model.eachStep(current, (next, _describe, broken) => {
      if (violation === '' && states.add(model.representative(next), n)) violation = broken;
    });
  }
  let arrived = 0;
  for (let n = 0; n < states.count; n++) if (model.isGoal(states.at(n))) arrived += 1;
  const trace = violation === '' ? [] : traceOf(model, states);
  return { violation, trace, states: states.count, depth, isWhole: states.count < limit, arrived };
}

/** Walks the path to the last state again, because the stored representatives have swapped the members' names. */
function traceOf(model: Model, states: States): string[] {
  const path: Int32Array[] = [];
  for (let n = states.count - 1; n > 0; n = states.parents[n]) path.unshift(states.at(n).slice());
  let at: State = model.first().slice();
  return path.map((goal) => {
    let text = '';
    model.eachStep(at, (next, describe) => {
      if (text !== '') return;
      const real = next.slice();
      const stored = model.representative(next);
      if (!goal.every((word, i) => word === stored[i])) return;
      text = describe();
      at = real;
    });
    return text;
  });
}
