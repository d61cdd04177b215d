/**
 * A partitioned machine whose state shows if it mixes two moments, and if a timer, a message or an id was lost or
 * repeated. `tenants/restores.ts` checks that.
 */
import { combineMachines } from '../../../../src/machine/combine-machines.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';

export type LedgerCommand =
  { type: 'pad'; from: number; count: number } | { type: 'pay'; ms: number } | { type: 'credit' };

export interface Ledger {
  /** The number of payments, as the first key, the last key and an index have it. */
  paid: [number, number, number];
  /** The number of padded values that the index has. */
  sampled: number;
  credited: number;
  /** The payments whose timers have fired. It is negative if the timer did not find its ticket. */
  fired: number[];
}

/** Only a sample of the padding is indexed, which keeps a story cheap. */
export const SAMPLED_EVERY = 500;
/** A ticket outlasts its timer by more than clocks may differ. */
const TICKET_MS = 3000;

const ledger = defineMachine({
  state: 'store',
  apply(state, command: LedgerCommand, { send, setTimer }): number {
    if (command.type === 'credit') state.put('credited', (state.get<number>('credited') ?? 0) + 1);
    else if (command.type === 'pad')
      for (let at = command.from; at < command.from + command.count; at++)
        state.put(at % SAMPLED_EVERY === 0 ? `sample${at}` : `pad${at}`, 0);
    else {
      const number = (state.get<number>('a') ?? 0) + 1;
      for (const name of ['a', 'z', `payment${number}`]) state.put(name, number);
      state.put(`ticket${number}`, 0, { ttlMs: command.ms + TICKET_MS });
      // The names sort against the order of the timers.
      setTimer(`${1000 - number}`, command.ms, number);
      send('ledger', { type: 'credit' });
    }
    return state.get<number>('a') ?? 0;
  },
  onTimer(state, { value }) {
    const mark = state.get(`ticket${value}`) === undefined ? -(value as number) : value;
    state.put('fired', [...(state.get<number[]>('fired') ?? []), mark]);
  },
  query: (state, _query: null, { index }): Ledger => ({
    paid: [state.get<number>('a') ?? 0, state.get<number>('z') ?? 0, index('byKind').count(['payment'])],
    sampled: index('byKind').count(['sample']),
    credited: state.get<number>('credited') ?? 0,
    fired: state.get<number[]>('fired') ?? [],
  }),
  indexes: { byKind: { of: '*', by: (_value: unknown, { name }) => /^(payment|sample)/.exec(name)?.slice(1) } },
});

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default combineMachines({ name: 'ledgers', version: 1, transactions: 'partitioned', kinds: { ledger } });
