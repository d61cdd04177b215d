/**
 * A bank whose desks book the legs of a transfer with `call`, and whose auditor reads all accounts in one query. The
 * query of this module's URL selects the version.
 *
 *   desk:0 ─▶ an account, another account, desk:1 ─▶ an account …
 */
import type { CommandContext, StoreQueryContext } from '../../../../src/index.ts';
import { combineMachines } from '../../../../src/machine/combine-machines.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { work } from '../harness/work.ts';
import { type Booking, book, inspect, migrationsUpTo } from '../transactions/atomic-account.ts';
import { ACCOUNTS, type Account } from '../transactions/atomic-history.ts';

export interface Order {
  steps: Step[];
  /** If true, the calling desk catches this order's refusal and goes on. */
  catches?: boolean;
}

export type Step = { leg: number; account: string; booking: Booking } | { desk: string; order: Order };

export interface Refusal {
  leg: number;
  found: Account;
}

/** `found` has the account that each leg has found. `refusals` has what any desk has caught. */
export interface Receipt {
  found: Account[];
  refusals: Refusal[];
}

export type Method = 'read' | 'index';

const version = Number(new URL(import.meta.url).searchParams.get('version'));

function refusalIn<Data>(error: unknown): Data {
  const { code, data } = error as { code: string; data: Data };
  if (code !== 'FUNDS') throw error;
  return data;
}

function take(step: Step, { call }: CommandContext): Receipt {
  try {
    return 'desk' in step ? call(step.desk, step.order) : { found: [call(step.account, step.booking)], refusals: [] };
  } catch (error) {
    if (!('desk' in step)) throw Object.assign(error as Error, { data: { leg: step.leg, found: refusalIn(error) } });
    if (step.order.catches === true) return { found: [], refusals: [refusalIn(error)] };
    throw error;
  }
}

const desk = defineMachine({
  state: 'store',
  apply(_state, { steps }: Order, context): Receipt {
    const receipts = steps.map((step) => take(step, context));
    return { found: receipts.flatMap(({ found }) => found), refusals: receipts.flatMap(({ refusals }) => refusals) };
  },
  query: () => null,
});

/** It costs time, so that queries meet the builds. */
function byAccount(_call: number, { key }: { key: string }): [string] {
  work.run(1);
  return [key];
}

const account = defineMachine({
  state: 'store',
  apply: book,
  query: inspect,
  migrations: migrationsUpTo(version),
  indexes: { balances: { of: 'units', by: (units: number) => [units] }, bookings: { of: 'journal/*', by: byAccount } },
});

function viewAccounts(method: Method, context: StoreQueryContext): Account[] {
  if (method === 'read') return ACCOUNTS.map((key) => context.read(key, 'account'));
  const balances = context.index('balances').list();
  return ACCOUNTS.map((key) => ({
    balance: (balances.find((entry) => entry.key === key)?.value ?? 0) / 10 ** context.version,
    changes: context.index('bookings').count([key]),
  }));
}

const auditor = defineMachine({
  state: 'store',
  apply: {},
  query: (_state, methods: Method[], context) => methods.map((method) => viewAccounts(method, context)),
});

const kinds = { 'account:': account, 'desk:': desk, auditor };

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default combineMachines({ name: 'desks', version, transactions: true, kinds });
