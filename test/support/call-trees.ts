/** A machine that runs scripts with nested calls, and a model of it that copies the whole state before each call. */

import type { Codec } from '../../src/api/codecs/codecs.ts';
import { defineMachine, type Machine } from '../../src/machine/define-machine.ts';
import { refusal } from '../../src/machine/definition/refusal.ts';
import type { StoreState } from '../../src/machine/definition/store-state.ts';

export type Step =
  | { put: string; value: unknown }
  | { drop: string }
  | { get: string }
  | { list: number; reverse: boolean }
  | { timer: string; cancels: boolean }
  | { send: string }
  | { enqueue: true }
  | { fail: true }
  | { key: string; steps: Step[]; catches: boolean };

/** What a script can do at its routing key. */
interface Place {
  state: Pick<StoreState, 'put' | 'delete' | 'get' | 'list'>;
  setTimer(name: string, delayMs: number): void;
  cancelTimer(name: string): void;
  send(key: string, command: object): void;
  enqueue(queue: string, job: unknown): void;
  call(key: string, command: { type: 'run'; steps: Step[] }): unknown;
}

export const TIMER_MS = 1000;
export const SINK = 'sink';
/** The code of a script's refusal. The only other error is the call of a running handler. */
export const outcomeOf = (error: unknown): string => {
  const { code, machineCode = code, message } = error as { code?: string; machineCode?: string; message: string };
  if (machineCode === 'NO') return 'NO';
  if (/is still running/.test(message)) return 'RUNNING';
  throw error;
};

function runStep(step: Step, at: Place): unknown {
  if ('fail' in step) throw refusal('NO');
  if ('get' in step) return at.state.get(step.get);
  if ('list' in step) return at.state.list('', { limit: step.list, reverse: step.reverse });
  if ('put' in step) return at.state.put(step.put, step.value);
  if ('drop' in step) return at.state.delete(step.drop);
  if ('timer' in step) return step.cancels ? at.cancelTimer(step.timer) : at.setTimer(step.timer, TIMER_MS);
  if ('send' in step) return at.send(SINK, { type: 'note', text: step.send });
  if ('enqueue' in step) return void at.enqueue('jobs', 1);
  try {
    return at.call(step.key, { type: 'run', steps: step.steps });
  } catch (error) {
    if (!step.catches) throw error;
    return outcomeOf(error);
  }
}

const runSteps = (steps: Step[], at: Place): unknown[] => steps.map((step) => runStep(step, at) ?? null);

/** The sink counts each message under `sender text`, and each timer under `key timer name`. */
export function scriptMachine(more: { codec?: Codec<unknown> } = {}): Machine<unknown, unknown, unknown> {
  return defineMachine({
    state: 'store',
    transactions: true,
    apply: {
      run(state, { steps }: { steps: Step[] }, context) {
        const { call } = context as unknown as Place;
        return runSteps(steps, { ...context, state, call });
      },
    },
    onMessage: {
      note(state, { text }: { text: string }, { sender }) {
        state.put(`${sender} ${text}`, (state.get<number>(`${sender} ${text}`) ?? 0) + 1);
      },
    },
    onTimer: (_state, { name }, { send }) => send(SINK, { type: 'note', text: `timer ${name}` }),
    query: (state) => Object.fromEntries(state.list().map(({ key, value }) => [key, value])),
    ...more,
  }) as unknown as Machine<unknown, unknown, unknown>;
}

export class ScriptModel {
  data: Record<string, Record<string, unknown>> = {};
  /** What the sink holds once all timers have fired and all messages have arrived. */
  sink: Record<string, number> = {};
  jobs = 0;

  /** Runs the scripts of one transaction, and returns their replies or the outcome of its refusal. */
  propose(entries: [string, Step[]][]): unknown {
    try {
      return this.#atomically(() => entries.map(([key, steps]) => this.#run([key], steps)));
    } catch (error) {
      return outcomeOf(error);
    }
  }

  #atomically(work: () => unknown): unknown {
    const before = structuredClone({ ...this });
    try {
      return work();
    } catch (error) {
      Object.assign(this, before);
      throw error;
    }
  }

  #run(chain: string[], steps: Step[]): unknown[] {
    const key = chain.at(-1) as string;
    const own = (): Record<string, unknown> => (this.data[key] ??= {});
    const list = (_prefix: string, { limit = 0, reverse = false }) => {
      const names = Object.keys(own()).sort();
      return (reverse ? names.reverse() : names).slice(0, limit).map((name) => ({ key: name, value: own()[name] }));
    };
    const state = {
      list,
      get: (name: string) => own()[name],
      put: (name: string, value: unknown) => void (own()[name] = value),
      delete: (name: string) => void delete own()[name],
    };
    return runSteps(steps, {
      state: state as Place['state'],
      setTimer: (name) => void (this.sink[`${key} timer ${name}`] = 1),
      cancelTimer: (name) => void delete this.sink[`${key} timer ${name}`],
      send: (_to, command) => {
        const name = `${key} ${(command as { text: string }).text}`;
        this.sink[name] = (this.sink[name] ?? 0) + 1;
      },
      enqueue: () => void (this.jobs += 1),
      call: (to, command) => {
        if (chain.includes(to)) throw new Error(`${to} is still running.`);
        return this.#atomically(() => this.#run([...chain, to], command.steps));
      },
    });
  }
}
