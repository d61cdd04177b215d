/**
 * The accounts of both banks. Each keeps a journal of the calls that have changed it. Each version of a bank stores the
 * balance in a unit that is ten times smaller.
 */
import { refusal } from '../../../../src/machine/definition/refusal.ts';
import type { StoreState, StoreView } from '../../../../src/machine/definition/store-state.ts';
import { work } from '../harness/work.ts';
import { type Account, OVERDRAFT } from './atomic-history.ts';

export interface Booking {
  call: number;
  amount: number;
  /** The time that it costs (costs.ts). */
  ms: number;
}

interface Versioned {
  version: number;
}

function accountOf(state: StoreView, active: number): Account {
  return { balance: (state.get<number>('units') ?? 0) / 10 ** active, changes: state.get<number>('changes') ?? 0 };
}

/** Returns the account as the booking has found it. A refusal follows the writes. */
export function book(state: StoreState, { call, amount, ms }: Booking, { version }: Versioned): Account {
  work.run(ms);
  const found = accountOf(state, version);
  state.put('units', (found.balance + amount) * 10 ** version);
  state.put('changes', found.changes + 1);
  state.put(`journal/${found.changes}`, call);
  if (found.balance + amount < -OVERDRAFT) throw refusal('FUNDS', 'No funds.', found);
  return found;
}

export function inspect(state: StoreView, query: 'account' | 'journal', { version }: Versioned): Account | number[] {
  const account = accountOf(state, version);
  if (query === 'account') return account;
  return Array.from({ length: account.changes }, (_, at) => state.get(`journal/${at}`) as number);
}

const rescale = (state: StoreState): void => state.put('units', 10 * (state.get<number>('units') ?? 0));

export const migrationsUpTo = (version: number) =>
  Object.fromEntries([2, 3].filter((step) => step <= version).map((step) => [step, rescale]));
