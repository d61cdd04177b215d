/** The floor of a machine. Commands, replies and stored values pass through JSON, and nothing else happens. */
import type { StoreState } from '../../../src/index.ts';
import { apply, type Command, query } from './handlers.ts';

export interface MachineCalls {
  propose(key: string, command: Command, options?: { id: string; idsKeptMs: number }): Promise<number>;
  read(key: string, query: number | null): Promise<unknown>;
}

const through = <Value>(value: Value): Value => JSON.parse(JSON.stringify(value));

function mapState(): StoreState {
  const texts = new Map<string, string>();
  const state = {
    get: (name: string) => JSON.parse(texts.get(name) ?? 'null') ?? undefined,
    put: (name: string, value: unknown) => void texts.set(name, JSON.stringify(value)),
    list(prefix: string, { limit }: { limit?: number } = {}) {
      const found: unknown[] = [];
      for (const [key, text] of texts)
        if (key.startsWith(prefix) && found.push({ key, value: JSON.parse(text) }) === limit) break;
      return found;
    },
  };
  return state as unknown as StoreState;
}

export function mapMachine(): MachineCalls {
  const states = new Map<string, StoreState>();
  const stateOf = (key: string): StoreState => states.get(key) ?? (states.set(key, mapState()).get(key) as StoreState);
  const run = (key: string, command: Command): number => {
    const state = stateOf(key);
    return through(apply(state, through(command), { setTimer: (name, _, value) => state.put(name, value), send: run }));
  };
  return {
    propose: async (key, command) => run(key, command),
    read: async (key, asked) => through(query(stateOf(key), through(asked))),
  };
}
