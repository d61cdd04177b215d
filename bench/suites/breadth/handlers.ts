/** The handlers of the suite's machine. They run in Synod, and for the floor on Maps of JSON texts. */
import { refusal, type StoreState, type StoreView } from '../../../src/index.ts';
import { type Document, HOUR_MS, keyOf } from './inputs.ts';

/** Each command uses only some of these fields. */
export interface Command {
  type: string;
  value?: Document;
  count?: number;
  to?: string;
}

export interface Effects {
  setTimer(name: string, ms: number, value?: unknown): void;
  send(key: string, message: Command): void;
}

function bump(state: StoreState, name = 'value'): number {
  const value = state.get(name) as Document;
  value.turn += 1;
  state.put(name, value);
  return value.turn;
}

function set(state: StoreState, { value }: Command): number {
  state.put('value', value);
  return 1;
}

const COMMANDS: Record<string, (state: StoreState, command: Command, effects: Effects) => number> = {
  set,
  bump: (state) => bump(state),
  fill(state, { count = 0, value }) {
    for (let n = 0; n < count; n++) state.put(keyOf(n), value);
    return count;
  },
  each(state, { count = 0 }) {
    for (let n = 0; n < count; n++) bump(state, keyOf(n));
    return count;
  },
  list: (state) => state.list('key/').length,
  append(state, { value }) {
    state.put(keyOf(0), value);
    return state.list('key/').length;
  },
  timer(_, { value }, { setTimer }) {
    setTimer('due', HOUR_MS, value);
    return 1;
  },
  send(_, { to = '', value }, { send }) {
    send(to, { type: 'set', ...(value && { value }) });
    return 1;
  },
  refuse() {
    throw refusal('NO', 'Refused.', { turn: 1 });
  },
};

export const apply = (state: StoreState, command: Command, effects: Effects): number =>
  COMMANDS[command.type](state, command, effects);

/** A query is null for the value, or the length of a page. */
export const query = (state: StoreView, limit: number | null): unknown =>
  limit === null ? state.get('value') : state.list('key/', { limit });
