/** The machines of `promises.test.ts`. The query of this module's URL selects one. */

import { structured } from '../../../../src/api/codecs/structured-codec.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { refusal } from '../../../../src/machine/definition/refusal.ts';

const query = new URL(import.meta.url).searchParams;

interface Command {
  type: string;
  name?: string;
  ms?: number;
}

const storeBacked = () =>
  defineMachine<Command, string | null, unknown>({
    ...{ name: 'promises', version: Number(query.get('version') ?? 1), state: 'store' },
    apply(state, { type, name = '', ms = 0 }, context) {
      const count = (state.get<number>('count') ?? 0) + 1;
      state.put('count', count);
      if (type === 'timer' || type === 'refuse') context.setTimer(name, ms);
      if (type === 'refuse') throw refusal('NO', 'refused');
      if (type === 'hold') state.put(name, true, { ttlMs: ms });
      if (type === 'draw') state.put('drawn', [Math.random(), context.random(), Date.now(), context.logTimeMs]);
      return count;
    },
    onTimer(state, { name }) {
      state.put('fired', [...(state.get<string[]>('fired') ?? []), name]);
      if (name === 'throws') throw new Error('a failing timer');
    },
    query(state, name) {
      if (name === null) throw refusal('NULL', 'a failing query');
      return state.get(name) ?? null;
    },
  });

/** Without the fix, the command `poison` throws. */
const plain = () =>
  defineMachine<Command, null, unknown, Record<string, unknown>>({
    ...{ name: 'promises', version: 1, codec: structured, init: () => ({}) },
    apply(state, { type }) {
      if (type === 'poison' && !query.has('fixed')) throw new Error('poisoned');
      const shared = new Set([1n]);
      state[type] = { map: new Map([['a', shared]]), shared, date: new Date(5), bytes: Uint8Array.of(7) };
    },
    query: (state) =>
      Object.entries(state).map(([type, value]) => {
        const { map, shared, date, bytes } = value as {
          map: Map<string, unknown>;
          shared: Set<bigint>;
          date: Date;
          bytes: Uint8Array;
        };
        return `${type} ${map.get('a') === shared} ${shared.has(1n)} ${date.getTime()} ${bytes.length}`;
      }),
  });

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default query.has('plain') ? plain() : storeBacked();
