/** A bank whose callers book each leg themselves, in a transaction. The query of this module's URL selects the version. */
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { type Booking, book, inspect, migrationsUpTo } from '../transactions/atomic-account.ts';
import type { Account } from '../transactions/atomic-history.ts';

const version = Number(new URL(import.meta.url).searchParams.get('version'));

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default defineMachine<Booking, 'account' | 'journal', Account | number[]>({
  ...{ name: 'accounts', version, state: 'store', transactions: true },
  apply: book,
  query: inspect,
  migrations: migrationsUpTo(version),
});
