/** A machine whose commands, timers, messages, queries and migrations each read all the values of a key. */
import { combineMachines } from '../../../../src/machine/combine-machines.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import type { StoreState, StoreView } from '../../../../src/machine/definition/store-state.ts';

/** Without a field, the command adds 1 to each value. */
export interface Order {
  fill?: number;
  timer?: boolean;
  send?: string;
}

const version = Number(new URL(import.meta.url).searchParams.get('version') ?? 1);

/** It swallows every error, as a careless handler does. */
function sum(state: StoreView): number {
  let total = 0;
  for (let n = state.get<number>('count') ?? 0; n > 0; n--) {
    try {
      total += state.get<number>(`v${n}`) ?? 0;
    } catch {}
  }
  return total;
}

function raise(state: StoreState): number {
  const total = sum(state);
  for (const { key, value } of state.list<number>('v')) state.put(key, value + 1);
  return total;
}

const wide = defineMachine({
  state: 'store',
  apply(state, { fill, timer, send }: Order, context) {
    if (timer === true) return context.setTimer('later', 2000);
    if (send !== undefined) return context.send(send, {});
    if (fill === undefined) return raise(state);
    for (let n = 1; n <= fill; n++) state.put(`v${n}`, 0);
    return state.put('count', fill);
  },
  onTimer: (state) => void raise(state),
  query: sum,
  indexes: { byValue: { of: 'v*', by: (value: number) => [value] } },
  ...(version > 1 && { migrations: { 2: (state: StoreState) => void raise(state) } }),
});

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default combineMachines({ name: 'wide', version, transactions: 'partitioned', kinds: { '': wide } } as never);
