/**
 * Accounts for transactions. Each keeps a journal of the calls that have changed it. The query of this module's URL
 * selects the version, and each version stores the balance in a unit that is ten times smaller.
 */
import { defineMachine } from '../../../src/machine/define-machine.ts';
import type { StoreState, StoreView } from '../../../src/machine/definition/store-state.ts';
import { type Account, OVERDRAFT } from './atomic-history.ts';
import { work } from './work.ts';

export interface Booking {
  call: number;
  amount: number;
  /** The time that it costs (costs.ts). */
  ms: number;
}

const version = Number(new URL(import.meta.url).searchParams.get('version'));

function accountOf(state: StoreView, active: number): Account {
  return { balance: (state.get<number>('units') ?? 0) / 10 ** active, changes: state.get<number>('changes') ?? 0 };
}

const rescale = (state: StoreState): void => state.put('units', 10 * (state.get<number>('units') ?? 0));

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default defineMachine<Booking, 'account' | 'journal', Account | number[]>({
  ...{ name: 'accounts', version, state: 'store', transactions: true },
  /** Returns the account as the booking has found it. */
  apply(state, { call, amount, ms }, context) {
    work.run(ms);
    const found = accountOf(state, context.version);
    state.put('units', (found.balance + amount) * 10 ** context.version);
    state.put('changes', found.changes + 1);
    state.put(`journal/${found.changes}`, call);
    if (found.balance + amount < -OVERDRAFT)
      throw Object.assign(new Error('No funds.'), { code: 'FUNDS', data: found });
    return found;
  },
  query(state, query, context) {
    const account = accountOf(state, context.version);
    if (query === 'account') return account;
    return Array.from({ length: account.changes }, (_, at) => state.get(`journal/${at}`) as number);
  },
  migrations: Object.fromEntries([2, 3].filter((step) => step <= version).map((step) => [step, rescale])),
});
