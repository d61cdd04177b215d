/**
 * Machines whose commands each rely on a behavior of 0.13 that the rules of 0.14 change. Like those of habits.ts, they take
 * the package as an argument. Stored logs replay them, so a handler may be added, but never changed.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type * as Synod from '../../src/index.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the handlers break the types of this release on purpose
type Any = any;
type Package = Pick<typeof Synod, 'defineMachine' | 'combineMachines' | 'refusal' | 'structured'>;

export type Form = 'sharded' | 'structured' | 'partitioned' | 'plain';

/** Ordinary values outlive every test with this, and it does not look like a Unix time. */
export const DECADES_MS = 30 * 365 * 86_400_000;
/** 280 timers with this value pass the backlog's limit for callers, and 1,120 that for timers. */
const LARGE = 'x'.repeat(60_000);

class ParseError extends Error {
  override name = 'ParseError';
  readonly code = 'BAD_INDENT';
}

/** A logger whose collector is down. */
async function ship(): Promise<void> {
  throw new Error('The collector is not connected.');
}

const note = (state: Any, name: string, value: unknown): void =>
  state.put(name, [...(state.get(name) ?? []).slice(-5), value]);

/** Under 0.13, each of these refuses a command or a message, and fails a timer. */
export const THROWERS: Record<string, () => void> = {
  error() {
    throw new Error('The account is closed.');
  },
  library() {
    throw new ParseError('Bad indentation.');
  },
  exception() {
    throw new DOMException('Bad data.', 'DataError');
  },
  caught: () => void ship().catch(() => {}),
};

function fail(state: Any, { how }: Any): void {
  note(state, 'survived', how);
  THROWERS[how]();
}

const instant = (): Temporal.Instant => Temporal.Instant.fromEpochMilliseconds(0);

const storeHabits = ({ refusal }: Package): Record<string, Any> => ({
  fail,
  failLater: (_state: Any, { how, name }: Any, { setTimer }: Any) => setTimer(name, 1, { how }),
  tell: (_state: Any, { to, message }: Any, { send }: Any) => send(to, message),
  note: (state: Any, { name, value }: Any) => note(state, name, value),
  put: (state: Any, { name, value, ttlMs }: Any) => state.put(name, value, ttlMs ? { ttlMs } : {}),
  count(state: Any) {
    state.put('count', (state.get('count') ?? 0) + 1);
    return state.get('count');
  },
  enqueue: (_state: Any, { queue, job, delayMs }: Any, { enqueue }: Any) =>
    void enqueue(queue, job, delayMs ? { delayMs } : {}),
  localTime: (state: Any) =>
    note(state, 'local', [new Date(0).getHours(), instant().toLocaleString('en-GB', { hour: 'numeric' })]),
  hold(state: Any, { afterMs, ttlMs }: Any, { setTimer }: Any) {
    state.put('hold', 30, { ttlMs });
    setTimer('release', afterMs);
  },
  /** Records what a command sees of the values with these names. */
  probe: (state: Any, { names }: Any) =>
    note(
      state,
      'probed',
      names.map((name: string) => state.get(name) ?? null),
    ),
  /** These two leave little. The first still fits the budget of 0.14, and the second does not. */
  manyWrites(state: Any) {
    for (let n = 0; n < 600; n++) state.put('scratch', LARGE);
    for (let n = 0; n < 140_000; n++) state.delete('scratch');
    for (let n = 0; n < 140_000; n++) state.put('many', n);
  },
  manyTimers(state: Any, _command: Any, { setTimer, cancelTimer }: Any) {
    for (let n = 0; n < 2400; n++) setTimer(`${n}`, 60_000, LARGE);
    for (let n = 0; n < 2400; n++) cancelTimer(`${n}`);
    note(state, 'timers', true);
  },
  flood(_state: Any, { from, to }: Any, { setTimer }: Any) {
    for (let n = from; n < to; n++) setTimer(`${n}`, 1, { how: 'error', LARGE });
  },
  ring: (_state: Any, _command: Any, { setTimer }: Any) => setTimer('bell', 1),
  instantValue: (state: Any) => state.put('instant', instant()),
  instantTimer: (_state: Any, _command: Any, { setTimer }: Any) => setTimer('bell', instant()),
  instantExpiry: (state: Any) => state.put('expiring', 1, { expiresAt: instant().add({ hours: 1_000_000 }) }),
  instantReply: () => instant(),
  instantData() {
    throw refusal('LOCKED', { tries: 3, until: instant() });
  },
  functionData() {
    throw refusal('LOCKED', { tries: 3, retry: instant });
  },
});

const RECEIVERS = {
  onMessage: {
    failing: fail,
    reserve(state: Any) {
      note(state, 'reserved', true);
      return { type: 'reservd' };
    },
  },
  onReturn: (state: Any, { error }: Any) => note(state, 'returned', error.code),
  onTimer(state: Any, { name, value }: Any) {
    if (value?.how !== undefined) fail(state, value);
    else note(state, name, state.get('hold') ?? 'no hold');
  },
};

const INDEXES = { byStatus: { of: 'order', by: (order: Any) => [order.status, order.title.toLowerCase()] } };

const PLAIN_HABITS = {
  count: (state: Any) => ++state.count,
  datedReply: (state: Any) => ({ count: ++state.count, at: new Date(0) }),
  instantReply: (state: Any) => ({ count: ++state.count, at: instant() }),
  hold: (_state: Any, { afterMs }: Any, { setTimer }: Any) => setTimer('release', afterMs),
  probe: (state: Any) => void state.probed.push(state.released),
};

export function defineHabits(synod: Package, form: Form, version = 1): Any {
  const { defineMachine, combineMachines, structured } = synod as Any;
  const identity = { name: 'habits', version };
  if (form === 'plain')
    return defineMachine({
      ...{ ...identity, init: () => ({ count: 0, released: 0, probed: [] }), apply: PLAIN_HABITS },
      onTimer: (state: Any) => void state.released++,
      query: (state: Any) => state,
    });
  const kind = {
    ...{ state: 'store', apply: storeHabits(synod), ...RECEIVERS, indexes: INDEXES },
    query: (state: Any) => Object.fromEntries([...state.list()].map(({ key, value }) => [key, value])),
  };
  if (form === 'partitioned')
    return combineMachines({ ...identity, transactions: 'partitioned', kinds: { '': defineMachine(kind) } });
  return defineMachine({ ...identity, ...kind, ...(form === 'structured' && { codec: structured }) });
}

/** A command, with the code of its error or else 'ok', under the latest rules. */
type Outcome = [command: object, code: string];

const BUG = 'ERR_SYNOD_MACHINE_BUG';
const accepted = (command: object): Outcome => [command, 'ok'];

/** Returns a cheap command for each habit. */
export function outcomesOf(form: Form): Outcome[] {
  const always = [{ type: 'count' }, { type: 'hold', afterMs: 700, ttlMs: 900 }, { type: 'probe', names: ['hold'] }];
  if (form === 'plain') return [...always.map(accepted), [{ type: 'datedReply' }, 'ERR_SYNOD_REPLY_EVICTED']];
  const failures = Object.keys(THROWERS).flatMap((how): Outcome[] => [
    [{ type: 'fail', how }, BUG],
    accepted({ type: 'failLater', how, name: how }),
    accepted({ type: 'tell', to: 'bob', message: { type: 'failing', how } }),
  ]);
  const others = [
    { type: 'tell', to: 'bob', message: { type: 'reserve' } },
    { type: 'put', name: 'order', value: { status: ['paid'], title: 'B' } },
    { type: 'enqueue', queue: 'mails', job: 1, delayMs: 500 },
    { type: 'localTime' },
  ];
  return [...[...always, ...others].map(accepted), ...failures, [{ type: 'functionData' }, BUG]];
}

/** Writes a module whose machine imports the package at the URL `entry`, and returns its path. */
export function writeHabits(folder: string, entry: string, form: Form): string {
  const file = join(folder, 'habits-13.mjs');
  const imports = `import * as synod from '${entry}';\nimport { defineHabits } from '${import.meta.url}';`;
  writeFileSync(file, `${imports}\nexport default defineHabits(synod, '${form}');`);
  return file;
}
