/**
 * The machine that both the model and the nodes run. Each command, timer and message carries a generated handler, as a
 * list of steps. Every handler first records what it sees, so the order of handlers and of expiry shows in the state.
 *
 * Messages of different senders have no order. A handler therefore uses only the names of its *scope*, which is the path
 * of routing keys that has led to it, and the handlers of one scope have exactly one order.
 */

/** The scope of callers' commands and of timers. Only its handlers use time. */
export const OWN = 'own';
/** All other scopes begin with this. */
export const MAIL = 'mail';
export const QUEUE = 'jobs';

export interface Handler {
  /** Is unique in a run. */
  label: number;
  steps: Step[];
  /** What a message's handler sends to its sender, or else returns. The sender has no handler of the type `unknown`. */
  result?: { type?: 'receive' | 'unknown'; handler: Handler; isSent: boolean };
  /** Runs at the sender if this handler, as a message, throws. */
  onReturn?: Handler;
}

export type Step =
  | { do: 'put'; name: string; value: unknown; ttlMs?: number; keepTtl?: boolean }
  | { do: 'delete' | 'cancelTimer'; name: string }
  | { do: 'setTimer'; name: string; ms: number; isDate: boolean; repeats: number; handler: Handler }
  | { do: 'send'; to: string; handler: Handler }
  | { do: 'enqueue'; delayMs: number }
  | { do: 'throw'; what: keyof typeof BUGS | 'refusal'; unless?: string }
  | { do: 'repeat'; what: Bulk; times: number };

export type Bulk = 'put' | 'overwrite' | 'delete' | 'setTimer' | 'cancelTimer' | 'send' | 'enqueue';

export interface Input {
  type: string;
  scope: string;
  handler: Handler;
}

export interface Job {
  scope: string;
  label: number;
}

/** The parts of a handler's arguments that these handlers use. */
export interface View {
  get(name: string): unknown;
  list(prefix: string): { key: string; value: unknown }[];
  ttlMs(name: string): unknown;
}

export interface State extends View {
  put(name: string, value: unknown, options?: { ttlMs?: number | undefined; keepTtl?: boolean }): void;
  delete(name: string): void;
}

export interface Context {
  key: string;
  sender?: string | undefined;
  setTimer(name: string, when: number | Date, value: unknown): void;
  cancelTimer(name: string): void;
  send(to: string, command: Input): void;
  enqueue(queue: string, job: unknown, options: { delayMs: number }): unknown;
}

/** Stands for stored data that an exception quotes. */
export const SECRET = 'secret';
export const BUGS = {
  error: () => new Error(`${SECRET} in an error`),
  'error with a code': () =>
    Object.assign(new Error(`${SECRET} in a library's error`), { code: 'LIBRARY', data: SECRET }),
  'type error': () => new TypeError(`${SECRET} in a type error`),
  string: () => `${SECRET} in a string`,
};

export const BULK_TEXT = 'x'.repeat(60_000);
const BULK_NAME = 'x'.repeat(900);
const FAILING: Handler = { label: 0, steps: [{ do: 'throw', what: 'refusal' }] };

const BULK: Record<Bulk, (state: State, context: Context, n: number) => void> = {
  put: (state, _, n) => state.put(`bulk/${n}`, BULK_TEXT),
  overwrite: (state) => state.put('bulk/0', BULK_TEXT),
  delete: (state, _, n) => state.delete(`${BULK_NAME}${n}`),
  setTimer: (_, context, n) => context.setTimer(`bulk/${n}`, 1 + n, { handler: FAILING, repeats: 0, text: BULK_TEXT }),
  cancelTimer: (_, context, n) => context.cancelTimer(`bulk/${n}`),
  send: (_, context) => context.send(context.key, { type: 'receive', scope: BULK_TEXT, handler: FAILING }),
  enqueue: (_, context) => context.enqueue(QUEUE, BULK_TEXT, { delayMs: 0 }),
};

const look = (state: View, prefix: string): Record<string, unknown> =>
  Object.fromEntries(state.list(prefix).map(({ key, value }) => [key, { value, ttlMs: state.ttlMs(key) }]));

type TimerValue = Pick<Extract<Step, { do: 'setTimer' }>, 'handler' | 'repeats' | 'ms'>;
type Returned = { to: string; command: Input; error: { code: unknown } };
type Sortable = { tag: string; rank: unknown };

export function createHandlers(refusal: (code: string, message: string, data: unknown) => Error) {
  function fail(what: keyof typeof BUGS | 'refusal', label: number): never {
    throw what === 'refusal' ? refusal('NO', 'Refused.', { label }) : BUGS[what]();
  }

  function run(state: State, { scope, handler }: Omit<Input, 'type'>, context: Context, cause?: unknown): unknown {
    const { label, steps } = handler;
    const seen = { label, cause, values: look(state, `${scope}/value/`) };
    state.put(`${scope}/journal`, [...((state.get(`${scope}/journal`) ?? []) as unknown[]), seen]);
    const next = `${scope === OWN ? MAIL : scope}>${context.key}`;
    const named = (name: string): string => `${scope}/value/${name}`;
    for (const step of steps)
      if (step.do === 'put') state.put(named(step.name), step.value, { ttlMs: step.ttlMs, keepTtl: !!step.keepTtl });
      else if (step.do === 'delete') state.delete(named(step.name));
      else if (step.do === 'setTimer') context.setTimer(step.name, step.isDate ? new Date(step.ms) : step.ms, step);
      else if (step.do === 'cancelTimer') context.cancelTimer(step.name);
      else if (step.do === 'send') context.send(step.to, { type: 'receive', scope: next, handler: step.handler });
      else if (step.do === 'enqueue') context.enqueue(QUEUE, { scope: next, label }, { delayMs: step.delayMs });
      else if (step.do === 'repeat') for (let n = 0; n < step.times; n++) BULK[step.what](state, context, n);
      else if (step.do === 'throw' && (step.unless === undefined || state.get(named(step.unless)) === undefined))
        fail(step.what, label);
    return seen;
  }

  return {
    apply: { run: (state: State, input: Input, context: Context) => run(state, input, context) },
    onMessage: {
      receive(state: State, input: Input, context: Context) {
        run(state, input, context);
        const { result } = input.handler;
        const reply = result && { ...result, scope: `${input.scope}=${context.key}` };
        return reply?.isSent ? context.send(`${context.sender}`, reply as Input) : reply;
      },
    },
    onReturn(state: State, { to, command: { scope, handler }, error }: Returned, context: Context): void {
      run(state, { scope: `${scope}!${to}`, handler: handler.onReturn ?? FAILING }, context, error.code);
    },
    onTimer(state: State, { name, value }: { name: string; value: unknown }, context: Context): void {
      const { handler, repeats, ms } = value as TimerValue;
      if (repeats > 0) context.setTimer(name, ms, { handler, ms, repeats: repeats - 1 });
      run(state, { scope: OWN, handler }, context, name);
    },
    query: (state: View, query: { prefix: string; fails?: keyof typeof BUGS | 'refusal' }) =>
      query.fails === undefined ? look(state, query.prefix) : fail(query.fails, 0),
    indexes: {
      pairs: { of: `${OWN}/value/*`, by: ({ tag, rank }: Sortable) => (rank === 0 ? undefined : [tag, rank]) },
      tags: { of: `${OWN}/value/*`, by: ({ tag }: Sortable) => [tag.toLowerCase()] },
    },
  };
}
