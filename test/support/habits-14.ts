/**
 * Machines whose commands each rely on a behavior of 0.14 that the rules of 0.15 change. Like those of habits-13.ts, they take
 * the package as an argument. Stored logs replay them, so a handler may be added, but never changed.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type * as Synod from '../../src/index.ts';
import type { Form } from './habits-13.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the handlers break the types of this release on purpose
type Any = any;
type Package = Pick<typeof Synod, 'defineMachine' | 'combineMachines' | 'refusal' | 'structured' | 'unreplicated'>;

const note = (state: Any, name: string, value: unknown): void => state.put(name, [...(state.get(name) ?? []), value]);

function add(state: Any, name: string, amount: number): number {
  state.put(name, (state.get(name) ?? 0) + amount);
  return state.get(name);
}

const ignore = (): void => {};

async function reject(reason: unknown): Promise<void> {
  throw reason;
}

async function writeAtOnce(state: Any): Promise<void> {
  add(state, 'at once', 1);
}

async function writeAround(state: Any, awaited: () => unknown): Promise<void> {
  add(state, 'before', 1);
  await awaited();
  add(state, 'after', 1);
}

async function writeAndFail(state: Any, order: Any): Promise<void> {
  add(state, 'half', 1);
  add(state, 'other half', order.item.price);
}

/** Each makes a promise. Under 0.14, the call succeeds unless FAILING_PROMISES names it. */
const PROMISES: Record<string, (state: Any, synod: Package) => unknown> = {
  resolved: () => Promise.resolve(),
  pending: () => new Promise(ignore),
  neverAwaits: writeAtOnce,
  caught: () => reject(new Error('The collector is not connected.')).catch(ignore),
  caughtTypeError: (state) => writeAndFail(state, {}).catch(ignore),
  awaitedRejection: (state) => writeAround(state, () => reject(new Error('No article.'))).catch(ignore),
  writeAfterAwait: (state) => writeAround(state, ignore).catch(ignore),
  unreplicated: (_state, { unreplicated }) => unreplicated(() => void reject(new Error('No tracer.')).catch(ignore)),
  uncaught: () => reject(new Error('The account is closed.')),
  uncaughtTypeError: (state) => writeAndFail(state, {}),
  caughtRefusal: (_state, { refusal }) => reject(refusal('CLOSED')).catch(ignore),
};
export const FAILING_PROMISES = ['uncaught', 'uncaughtTypeError', 'caughtRefusal'];
export const ALL_PROMISES = Object.keys(PROMISES);

const promising =
  (synod: Package) =>
  (state: Any, { how }: Any) => {
    note(state, 'survived', how);
    void PROMISES[how](state, synod);
  };

/** The Temporal values are made on demand, so that this module loads without that global. */
export const temporalValues = (): Record<string, unknown> => ({
  instant: Temporal.Instant.from('2027-03-20T10:00:00.123456789Z'),
  zoned: Temporal.ZonedDateTime.from('2027-03-20T10:00[Europe/Berlin]'),
  offset: Temporal.ZonedDateTime.from('2027-03-20T10:00[+05:30]'),
  date: Temporal.PlainDate.from('2027-03-20'),
  calendar: Temporal.PlainDate.from('2027-03-20[u-ca=hebrew]'),
  time: Temporal.PlainTime.from('10:00:01.5'),
  dateTime: Temporal.PlainDateTime.from('2027-03-20T10:00'),
  yearMonth: Temporal.PlainYearMonth.from('2027-03'),
  monthDay: Temporal.PlainMonthDay.from('03-20'),
  duration: Temporal.Duration.from('P1Y2DT3H'),
});

const COMMON = {
  count: (state: Any) => add(state, 'count', 1),
  tell: (_state: Any, { to, message }: Any, { send }: Any) => send(to, message),
};

const commandsOf = (synod: Package): Record<string, Any> => ({
  ...COMMON,
  promise: promising(synod),
  ask: (_state: Any, { to, message }: Any, { call }: Any) => call(to, message),
  put: (state: Any, { name, value, ttlMs }: Any) => state.put(name, value, ttlMs ? { ttlMs } : {}),
  deposit: (state: Any, { amount }: Any) => add(state, 'balance', amount),
  echo: (_state: Any, { value }: Any) => value,
  fail(_state: Any, { value = null }: Any) {
    throw synod.refusal('LOCKED', { value });
  },
  enqueue: (_state: Any, { queue, job, options }: Any, { enqueue }: Any) => enqueue(queue, job, options ?? {}),
  later: (_state: Any, { name, afterMs, value }: Any, { setTimer }: Any) => setTimer(name, afterMs, value),
  ticks(_state: Any, { count, afterMs }: Any, { setTimer }: Any) {
    for (let n = 0; n < count; n++) setTimer(`tick ${n}`, afterMs, { isTick: true });
  },
  hold(state: Any, { afterMs, ttlMs }: Any, { setTimer }: Any) {
    state.put('hold', 30, { ttlMs });
    setTimer('release', afterMs);
  },
  /** Each message leaves a failed reply of 60 KB. */
  flood(_state: Any, { to, count }: Any, { send }: Any) {
    for (let n = 0; n < count; n++) send(to, { type: 'large' });
  },
});

const receiversOf = (synod: Package): Record<string, Any> => ({
  onMessage: {
    promised: promising(synod),
    /** Stores a record, and returns it. */
    give(state: Any, { result }: Any) {
      note(state, 'gave', result);
      return result;
    },
    mail: (_state: Any, _message: Any, { enqueue }: Any) => enqueue('mails', 'by message'),
    large: () => ({ type: 'credit', text: 'x'.repeat(60_000) }),
    answered: (state: Any, { value }: Any) => note(state, 'answered', value),
    unwelcome() {
      throw synod.refusal('UNWELCOME');
    },
    /** The result of a reply's handler is a reply too. */
    bounce: (_state: Any, { left }: Any) =>
      left > 0 ? { type: 'bounce', left: left - 1 } : { type: 'answered', value: 'bounced' },
  },
  onReturn(state: Any, { command, error }: Any) {
    note(state, 'returned', error.code);
    if (command.how === 'caughtRefusal') void PROMISES['caught'](state, synod);
  },
  onTimer(state: Any, { name, value }: Any, { enqueue }: Any) {
    if (value?.how !== undefined) promising(synod)(state, value);
    else if (value?.isTick) add(state, 'ticks', 1);
    else if (value?.job !== undefined) enqueue('mails', value.job);
    else note(state, name, value ?? state.get('hold') ?? 'no hold');
  },
});

const INDEXES = {
  byDue: { of: 'task', by: (task: Any) => [task.status, task.due] },
  published: { of: 'post', by: (post: Any) => (post.settings.isPublic ? [post.at] : undefined) },
};

const listAll = (state: Any): unknown => Object.fromEntries([...state.list()].map(({ key, value }) => [key, value]));

/** It survives only the promises that do not fail a call. */
function definePlain(synod: Package, version: number | undefined): Any {
  const storeOf = ({ values }: Any): Any => ({
    get: (name: string) => values.get(name),
    put: (name: string, value: unknown) => void values.set(name, value),
  });
  return (synod as Any).defineMachine({
    ...{ name: 'habits', version, codec: synod.structured, init: () => ({ values: new Map() }) },
    apply: {
      count: (state: Any) => COMMON.count(storeOf(state)),
      promise: (state: Any, command: Any) => promising(synod)(storeOf(state), command),
      put: (state: Any, { name, value }: Any) => storeOf(state).put(name, value),
      later: commandsOf(synod)['later'],
    },
    onTimer: (state: Any, { value }: Any) => promising(synod)(storeOf(state), value),
    query: (state: Any) => Object.fromEntries(state.values),
  });
}

/**
 * The keys that begin with `any:` have a single function as `apply`, which takes every result. By default, a plain state has
 * no version, and the other forms have the first.
 */
export function defineHabits(synod: Package, form: Form, version?: number): Any {
  if (form === 'plain') return definePlain(synod, version);
  const { defineMachine, combineMachines, structured } = synod as Any;
  const identity = { name: 'habits', version: version ?? 1 };
  const kind = { state: 'store', apply: commandsOf(synod), ...receiversOf(synod), indexes: INDEXES, query: listAll };
  if (form === 'structured') return defineMachine({ ...identity, ...kind, codec: structured });
  const any = defineMachine({
    state: 'store',
    apply: (state: Any, command: Any, context: Any) =>
      command?.type === 'tell' ? COMMON.tell(state, command, context) : note(state, 'got', command),
    onReturn: (state: Any, { error }: Any) => note(state, 'returned', error.code),
    query: listAll,
  });
  const kinds = { '': defineMachine(kind), 'any:': any };
  return combineMachines({ ...identity, kinds, ...(form === 'partitioned' && { transactions: 'partitioned' }) });
}

/** Writes a module whose machine imports the package at the URL `entry`, and returns its path. */
export function writeHabits(folder: string, entry: string, form: Form): string {
  const file = join(folder, 'habits-14.mjs');
  const imports = `import * as synod from '${entry}';\nimport { defineHabits } from '${import.meta.url}';`;
  writeFileSync(file, `${imports}\nexport default defineHabits(synod, '${form}');`);
  return file;
}
