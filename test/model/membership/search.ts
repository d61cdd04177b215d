/**
 * Searches a world breadth first, so that a violation comes with the shortest way to it.
 *
 *   first state ─▶ every step ─▶ check ─▶ keep what is new ─▶ … ─▶ nothing new: the rules hold in this world
 */
import { checked } from './checks.ts';
import { SCENES } from './rules.ts';
import { States } from './states.ts';
import { eachStep } from './steps.ts';
import { APPLIED, classes, enter, leaders, type State, scene, words } from './world.ts';

/** A search ends here, and says so: 700 MiB. */
export const STATES_MAX = 12_000_000;
const STATE_WORDS = 16;

export interface Found {
  violation: string;
  /** The steps that lead to it. */
  trace: readonly string[];
  states: number;
  depth: number;
  /** Every state was seen. */
  isWhole: boolean;
  /** States in which a value of the last epoch is applied: a search that never gets there proves nothing. */
  arrived: number;
}

/** Searches the scene `title` for a violation; `without`: the rule that is left out. */
export function search(title: string, without = '', limit = STATES_MAX): Found {
  enter(SCENES[title], without);
  const states = new States(words);
  states.add(new Int32Array(STATE_WORDS), -1);
  let violation = '';
  let depth = 0;
  let level = 1;
  const current = new Int32Array(STATE_WORDS);
  for (let n = 0; n < states.count && violation === '' && states.count < limit; n++) {
    if (n === level) {
      depth++;
      level = states.count;
    }
    current.set(states.at(n));
    eachStep(current, (next) => {
      if (violation !== '') return;
      const broken = checked(next);
      if (states.add(canonical(next), n)) violation = broken;
    });
  }
  const trace = violation === '' ? [] : traceOf(states);
  return { violation, trace, states: states.count, depth, isWhole: states.count < limit, arrived: arrivedIn(states) };
}

/** Nodes that are members of the same sets may change places: their words are sorted. */
function canonical(s: State): State {
  for (const places of classes) {
    for (let i = 1; i < places.length; i++) {
      for (let j = i; j > 0 && s[places[j]] < s[places[j - 1]]; j--)
        [s[places[j]], s[places[j - 1]]] = [s[places[j - 1]], s[places[j]]];
    }
  }
  return s;
}

function arrivedIn(states: States): number {
  const last = scene.ballots.length - 1;
  let arrived = 0;
  for (let n = 0; n < states.count; n++) {
    const applied = states.data[n * states.width + APPLIED];
    for (let slot = 0; slot < scene.slots; slot++) {
      const value = (applied >>> (slot * 4)) & 7;
      if (value === 0 || leaders[value - 1].epoch !== last) continue;
      arrived++;
      break;
    }
  }
  return arrived;
}

/** Walks the way again with real nodes, since canonical states have swapped them. */
function traceOf(states: States): string[] {
  const way: State[] = [];
  for (let n = states.count - 1; n > 0; n = states.parents[n]) way.unshift(states.at(n).slice());
  let at = new Int32Array(STATE_WORDS);
  return way.map((goal) => {
    let text = '';
    let reached = at;
    eachStep(at, (next, tell) => {
      if (text !== '') return;
      checked(next);
      const real = next.slice();
      const isGoal = canonical(next)
        .subarray(0, words)
        .every((word, i) => word === goal[i]);
      if (!isGoal) return;
      text = tell();
      reached = real;
    });
    at = reached;
    return text;
  });
}
