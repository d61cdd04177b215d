/** Searches the model of copied directories. */
import { type Found, searchBreadthFirst } from '../breadth-first.ts';
import { canonical, smallest } from './canonical.ts';
import { checked, UNNOTICED } from './checks.ts';
import { SCENES } from './rules.ts';
import { eachStep } from './steps.ts';
import { BOOK, begin, enter, HEALED, scene, WORDS } from './world.ts';

/** A search stops after this many states, which take 600 MiB. */
const STATES_MAX = 8_000_000;

/** Searches the scenario `title` for a violation. `without` names a rule to leave out. */
export function search(title: string, without = '', limit = STATES_MAX): Found {
  enter(SCENES[title], without);
  return searchBreadthFirst(
    {
      words: WORDS,
      first: begin,
      eachStep: (state, visit) =>
        eachStep(state, (next, describe, loss = '') => {
          if (loss === UNNOTICED) return;
          const violation = loss || checked(next);
          visit(canonical(next), describe, violation);
        }),
      representative: smallest,
      // A member whose disk was rolled back votes again or, without such disks, a value is acknowledged.
      isGoal: (state) => (state[BOOK] & (scene.back === 0 ? 3 : HEALED)) !== 0,
    },
    limit,
  );
}
