/** Searches a world breadth first, so that a violation comes with the shortest way to it. */
import { States } from '../membership/states.ts';
import { canonical, smallest } from './canonical.ts';
import { checked, UNNOTICED } from './checks.ts';
import { SCENES } from './rules.ts';
import { eachStep } from './steps.ts';
import { BOOK, begin, enter, HEALED, type State, scene, WORDS } from './world.ts';

/** A search ends here, and says so: 600 MiB. */
const STATES_MAX = 8_000_000;

export interface Found {
  violation: string;
  /** The steps that lead to it. */
  trace: readonly string[];
  states: number;
  /** Every state was seen. */
  isWhole: boolean;
  /** States in which a member whose disk went back votes again, or without such disks a value is acknowledged. */
  arrived: number;
}

/** Searches the scene `title` for a violation; `without`: the rule that is left out. */
export function search(title: string, without = '', limit = STATES_MAX): Found {
  enter(SCENES[title], without);
  const states = new States(WORDS);
  states.add(begin(), -1);
  let violation = '';
  const current = new Int32Array(WORDS);
  for (let n = 0; n < states.count && violation === '' && states.count < limit; n++) {
    current.set(states.at(n));
    eachStep(current, (next, _tell, loss = '') => {
      if (violation !== '' || loss === UNNOTICED) return;
      const broken = loss || checked(next);
      if (states.add(smallest(canonical(next)), n)) violation = broken;
    });
  }
  const trace = violation === '' ? [] : traceOf(states);
  return { violation, trace, states: states.count, isWhole: states.count < limit, arrived: arrivedIn(states) };
}

function arrivedIn(states: States): number {
  let arrived = 0;
  for (let n = 0; n < states.count; n++) {
    const book = states.data[n * WORDS + BOOK];
    if ((book & (scene.back === 0 ? 3 : HEALED)) !== 0) arrived++;
  }
  return arrived;
}

/** Walks the way again with real names, since states are kept under swapped ones. */
function traceOf(states: States): string[] {
  const way: State[] = [];
  for (let n = states.count - 1; n > 0; n = states.parents[n]) way.unshift(states.at(n).slice());
  let at = begin();
  return way.map((goal) => {
    let text = '';
    let reached = at;
    eachStep(at, (next, tell) => {
      if (text !== '') return;
      const real = canonical(next).slice();
      if (!smallest(next).every((word, i) => word === goal[i])) return;
      text = tell();
      reached = real;
    });
    at = reached;
    return text;
  });
}
