/**
 * Machines whose commands each rely on a behavior that the rules of 0.13 have changed. They take the package as an argument,
 * so that the fixtures' writer and their tests can run them on either release.
 */
import crypto from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type * as Synod from '../../src/index.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the handlers break the types of this release on purpose
type Any = any;
type Package = Pick<typeof Synod, 'defineMachine' | 'combineMachines' | 'json' | 'refusal'>;

export const FORMS = ['sharded', 'one-shard', 'partitioned', 'plain'] as const;
export type Form = (typeof FORMS)[number];

class Money {
  readonly #cents = 5;
  get cents(): number {
    return this.#cents;
  }
}

const nested = (levels: number): unknown => JSON.parse('['.repeat(levels) + ']'.repeat(levels));

/** Adds `value` to what the key remembers. */
const note = (state: Any, name: string, value: unknown): void =>
  state.put(name, [...(state.get(name) ?? []).slice(-2), value]);

/** The rules of 0.13 refuse these commands. */
function refusedHabits({ json, refusal }: Package, form: Form): Record<string, Any> {
  const other = form === 'partitioned' ? '{zeta}plan' : 'orders/{bob}';
  return {
    uuid: (state: Any) => note(state, 'uuid', crypto.randomUUID().length),
    date: (state: Any) => note(state, 'date', new Date(0)),
    instance: (state: Any) => note(state, 'instance', new Money()),
    deep: (state: Any) => state.put('deep', nested(1200)),
    codec: (state: Any) => note(state, 'codec', Buffer.from(json.encode(new Set([1]))).toString()),
    reply: () => ({ at: new Date(0) }),
    job: (_state: Any, _command: Any, { enqueue }: Any) => enqueue('jobs', { at: new Date(0) }),
    timerValue: (_state: Any, _command: Any, { setTimer }: Any) => setTimer('dated', 1, new Date(0)),
    delay: (_state: Any, _command: Any, { setTimer }: Any) => setTimer('far', Date.now() + 500),
    send: (_state: Any, _command: Any, { send }: Any) => send(other, { type: 'ask' }),
    promise(state: Any) {
      void (async () => {
        throw refusal('LATE');
      })();
      note(state, 'promise', true);
    },
    ...(form === 'one-shard' && { call: (_state: Any, _command: Any, { call }: Any) => call(other, { type: 'told' }) }),
  };
}

/** These have another result or effect. */
const CHANGED_HABITS = {
  draw: (state: Any, _command: Any, { random }: Any) => note(state, 'draw', random()),
  timer: (_state: Any, _command: Any, { setTimer }: Any) => setTimer('failing', 1),
  result: (_state: Any, _command: Any, { send }: Any) => send('bob', { type: 'credit' }),
  bug: () => BigInt('a secret'),
};

const RECEIVERS = {
  onMessage: {
    ask(state: Any) {
      note(state, 'asked', true);
      return { type: 'told' };
    },
    told: (state: Any) => note(state, 'told', true),
    credit(state: Any) {
      note(state, 'credit', 20);
      return { amount: 20 };
    },
  },
  onReturn: (state: Any, { error }: Any) => note(state, 'returned', error.code),
  onTimer(state: Any, { name, value }: Any) {
    if (name === 'failing') throw new Error('The account is missing.');
    note(state, name, value);
  },
};

const PLAIN_HABITS = {
  draw: (state: Any, _command: Any, { random, key }: Any) => void (state[`${key} draw`] = random()),
  reply: () => ({ at: new Date(0), seen: new Set([1]) }),
};
/** Under the rules of 0.13, these stop the shard of a plain state. */
const FATAL_PLAIN_HABITS = {
  timer: (_state: Any, _command: Any, { setTimer }: Any) => setTimer('failing', 1),
  uuid: (state: Any, _command: Any, { key }: Any) => void (state[`${key} uuid`] = crypto.randomUUID().length),
  delay: (_state: Any, _command: Any, { setTimer }: Any) => setTimer('far', Date.now() + 500),
};

export function defineHabits(synod: Package, form: Form): Any {
  const { defineMachine, combineMachines } = synod as Any;
  const identity = { name: 'habits', version: 1 };
  if (form === 'plain')
    return defineMachine({
      ...{ ...identity, init: () => ({}), apply: { ...PLAIN_HABITS, ...FATAL_PLAIN_HABITS } },
      onTimer: RECEIVERS.onTimer,
      query: (state: Any) => JSON.stringify(state),
    });
  const kind = {
    ...{ state: 'store', apply: { ...refusedHabits(synod, form), ...CHANGED_HABITS }, ...RECEIVERS },
    query: (state: Any) => JSON.stringify([...state.list()]),
  };
  if (form !== 'partitioned') return defineMachine({ ...identity, ...kind, transactions: form === 'one-shard' });
  return combineMachines({ ...identity, transactions: 'partitioned', kinds: { '': defineMachine(kind) } });
}

/** Returns the types of the commands that the rules of 0.13 refuse, and of the others. */
export function habitsOf(form: Form): { refused: string[]; changed: string[] } {
  if (form === 'plain') return { refused: Object.keys(FATAL_PLAIN_HABITS), changed: Object.keys(PLAIN_HABITS) };
  return { refused: Object.keys(refusedHabits({} as Package, form)), changed: Object.keys(CHANGED_HABITS) };
}

/** The commands go to the first key, and their messages reach the others. */
export const keysOf = (form: Form): string[] =>
  form === 'partitioned' ? ['{acme}ann', '{acme}bob', '{zeta}plan'] : ['ann', 'bob'];

/** Writes a module whose machine imports the package at the URL `entry`, and returns its path. */
export function writeHabits(folder: string, entry: string, form: Form): string {
  const file = join(folder, 'habits.mjs');
  const imports = `import * as synod from '${entry}';\nimport { defineHabits } from '${import.meta.url}';`;
  writeFileSync(file, `${imports}\nexport default defineHabits(synod, '${form}');`);
  return file;
}
