/**
 * A machine whose timers and messages cause further messages, with a backlog so small that it is nearly always full.
 * The messages from one key to another are numbered, so the tallies show each one that is missing, repeated or late.
 */

import * as assert from 'uvu/assert';
import type { Prng } from '../../../../src/base/prng.ts';
import { defineMachine, type StoreContext } from '../../../../src/machine/define-machine.ts';
import { refusal } from '../../../../src/machine/definition/refusal.ts';
import type { StoreState, StoreView } from '../../../../src/machine/definition/store-state.ts';
import { withSmallBacklog } from '../../../support/message-shards.ts';

export const CASCADE_KEYS = Array.from({ length: 24 }, (_, i) => `c${i}`);
export const JOBS = 'leaves';

export interface Step {
  /** How many messages this step and each of the following ones sends, to random keys. The last adds a job. */
  fans: number[];
  /** If given, this many timers take the step. */
  timers?: number;
  /** If true, the last step is refused, and `onReturn` adds the job. */
  returns?: boolean;
  number?: number;
}

export interface Tally {
  /** By key, the number of the last message to it, and the numbers of those from it and of those that it has returned. */
  sent: Record<string, number>;
  received: Record<string, number[]>;
  returned: Record<string, number[]>;
  timersSet: number;
  timersFired: number[];
  jobs: number;
}

const tallyOf = (state: StoreView): Tally =>
  state.get<Tally>('tally') ?? { sent: {}, received: {}, returned: {}, timersSet: 0, timersFired: [], jobs: 0 };

function update(state: StoreState, change: (tally: Tally) => void): void {
  const tally = tallyOf(state);
  change(tally);
  state.put('tally', tally);
}

function take(tally: Tally, { fans: [fan, ...fans], returns }: Step, context: StoreContext<Step>): void {
  if (fan === undefined) context.enqueue(JOBS, ++tally.jobs);
  for (let i = 0; i < (fan ?? 0); i++) {
    const to = CASCADE_KEYS[Math.floor(context.random() * CASCADE_KEYS.length)];
    tally.sent[to] = (tally.sent[to] ?? 0) + 1;
    context.send(to, { fans, number: tally.sent[to], ...(returns && { returns }) });
  }
}

function note(numbers: Record<string, number[]>, key: string, { number = 0 }: Step): void {
  numbers[key] = [...(numbers[key] ?? []), number];
}

export const cascade = withSmallBacklog(
  defineMachine<Step, unknown, void, Step, Tally>({
    name: 'cascade',
    version: 1,
    state: 'store',
    apply: (state, step, context) =>
      update(state, (tally) => {
        if (step.returns === true && step.fans.length === 0) throw refusal('REFUSED');
        if (context.sender !== undefined) note(tally.received, context.sender, step);
        if (step.timers === undefined) take(tally, step, context);
        for (let i = 0; i < (step.timers ?? 0); i++) context.setTimer(`${++tally.timersSet}`.padStart(6), 20, step);
      }),
    onTimer: (state, { name, value }, context) =>
      update(state, (tally) => {
        tally.timersFired.push(Number(name));
        take(tally, value, context);
      }),
    onReturn: (state, { to, command }, context) =>
      update(state, (tally) => {
        note(tally.returned, to, command);
        take(tally, command, context);
      }),
    query: tallyOf,
  }),
);

/** Draws a fan-out of one to three levels, or a long chain, which passes the same shards and keys again. */
export function drawStep(prng: Prng): Step {
  const fans = prng.pick([[8], [1, 8], [4, 4], [2, 3, 3], new Array<number>(12).fill(1)]);
  return { fans, returns: prng.chance(0.2), ...(prng.chance(0.3) && { timers: prng.range(1, 6) }) };
}

/** A step whose messages double until no backlog can hold them. */
export const EXPLOSION: Step = { fans: new Array<number>(30).fill(2) };

export const jobsOf = ({ fans, timers = 1 }: Step): number => fans.reduce((product, fan) => product * fan, timers);

const upTo = (last: number): number[] => Array.from({ length: last }, (_, i) => i + 1);
const sorted = (numbers: number[]): number[] => [...numbers].sort((one, other) => one - other);

export const sumOf = <Item>(items: readonly Item[], figure: (item: Item) => number): number =>
  items.reduce((total, item) => total + figure(item), 0);

export interface Failure {
  from: string;
  to: string;
  command: Step;
}

/** Checks that each timer has fired and each message has arrived, once and in order, unless it is listed as failed. */
export function expectEveryEffect(steps: Step[], tallies: Tally[], failures: Failure[], jobs: number): void {
  for (const [i, from] of CASCADE_KEYS.entries()) {
    const { sent, returned, timersSet, timersFired } = tallies[i];
    assert.equal(timersFired, upTo(timersSet), `the timers of ${from}`);
    for (const [j, to] of CASCADE_KEYS.entries()) {
      const arrived = [tallies[j].received[from] ?? [], returned[to] ?? []];
      const failed = failures.filter((one) => one.from === from && one.to === to).map((one) => one.command.number ?? 0);
      assert.equal(arrived, arrived.map(sorted), `the order from ${from} to ${to}`);
      assert.equal(sorted([...arrived.flat(), ...failed]), upTo(sent[to] ?? 0), `the messages from ${from} to ${to}`);
    }
  }
  assert.is(
    jobs,
    sumOf(tallies, (tally) => tally.jobs),
  );
  assert.is(jobs + sumOf(failures, ({ command }) => jobsOf(command)), sumOf(steps, jobsOf));
}
