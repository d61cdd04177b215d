/** The load of the tests that cross the latest level: cheap commands of habits-14.ts, and their results on each side of it. */
import type { Form } from './habits-13.ts';

/** A command, with the code of its error or else 'ok', under the rules of 0.14 and under those of 0.15. */
export type Habit = [command: object, before: string, after: string];

export const keysOf = (form: Form): string[] => (form === 'partitioned' ? ['{acme}ann', '{acme}bob'] : ['ann', 'bob']);

const [REJECTED, BUG] = ['ERR_SYNOD_REJECTED', 'ERR_SYNOD_MACHINE_BUG'];
const accepted = (command: object): Habit => [command, 'ok', 'ok'];

const PROMISES: [how: string, before: string, after: string][] = [
  ['neverAwaits', 'ok', BUG],
  ['caughtTypeError', 'ok', BUG],
  ['caughtRefusal', REJECTED, BUG],
  ['unreplicated', 'ok', 'ok'],
];

/** The old rules deliver the first of these results of a message's handler, and keep the second as a failed reply. */
const RESULTS = [{ type: 'answered', value: 1 }, { type: 'credit' }];

const timerOf = (how: string): Habit => accepted({ type: 'later', name: how, afterMs: 1, value: { how } });
const messageOf = (message: object): Habit => accepted({ type: 'tell', to: 'bob', message });

/** The commands go to the first of `keysOf`, and their messages reach the second. */
export function changedCommandsOf(form: Form): Habit[] {
  const count = accepted({ type: 'count' });
  // Under the new rules, any other promise would stop the shard of a plain state.
  if (form === 'plain') return [count, accepted({ type: 'promise', how: 'unreplicated' }), timerOf('unreplicated')];
  const promises = PROMISES.flatMap(([how, before, after]): Habit[] => [
    [{ type: 'promise', how }, before, after],
    timerOf(how),
    messageOf({ type: 'promised', how }),
  ]);
  return [
    count,
    ...promises,
    ...RESULTS.map((result) => messageOf({ type: 'give', result })),
    messageOf({ type: 'mail' }),
    accepted({ type: 'enqueue', queue: 'mails', job: 1, options: { delayMs: 500 } }),
    accepted({ type: 'enqueue', queue: 'mails', job: 2, options: { group: 'ann' } }),
    accepted({ type: 'hold', afterMs: 700, ttlMs: 900 }),
  ];
}
