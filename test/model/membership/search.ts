/** Searches the model of membership changes. */
import { type Found, searchBreadthFirst } from '../breadth-first.ts';
import { checked } from './checks.ts';
import { SCENES } from './rules.ts';
import { eachStep } from './steps.ts';
import { APPLIED, classes, enter, leaders, type State, scene, words } from './world.ts';

/** A search stops after this many states, which take 700 MiB. */
export const STATES_MAX = 12_000_000;
const STATE_WORDS = 16;

/** Searches the scenario `title` for a violation. `without` names a rule to leave out. */
export function search(title: string, without = '', limit = STATES_MAX): Found {
  enter(SCENES[title], without);
  return searchBreadthFirst(
    {
      words,
      first: () => new Int32Array(STATE_WORDS),
      eachStep: (state, visit) => eachStep(state, (next, describe) => visit(next, describe, checked(next))),
      representative: canonical,
      isGoal: hasAppliedLastEpoch,
    },
    limit,
  );
}

/**
 * Sorts the state words of interchangeable nodes, which belong to the same member sets, so that symmetric states become
 * equal.
 */
function canonical(s: State): State {
  for (const places of classes) {
    for (let i = 1; i < places.length; i++) {
      for (let j = i; j > 0 && s[places[j]] < s[places[j - 1]]; j--)
        [s[places[j]], s[places[j - 1]]] = [s[places[j - 1]], s[places[j]]];
    }
  }
  return s;
}

function hasAppliedLastEpoch(state: State): boolean {
  for (let slot = 0; slot < scene.slots; slot++) {
    const value = (state[APPLIED] >>> (slot * 4)) & 7;
    if (value !== 0 && leaders[value - 1].epoch === scene.ballots.length - 1) return true;
  }
  return false;
}
