/** A custom machine with accounts that can never be overdrawn. */
import { defineMachine, structured } from 'synod';

interface Transfer {
  from: string;
  to: string;
  amount: number;
}

// biome-ignore lint/style/noDefaultExport: reason: a machine of defineMachine is the default export of its module
export default defineMachine<Transfer, string, { ok: boolean; balance: number }, Map<string, number>>({
  codec: structured,
  init: () => new Map(),
  apply(accounts, { from, to, amount }) {
    const balance = accounts.get(from) ?? 0;
    if (amount <= 0 || (from !== 'cash' && balance < amount)) return { ok: false, balance }; // no throw: it would stop the shard
    accounts.set(from, balance - amount).set(to, (accounts.get(to) ?? 0) + amount);
    return { ok: true, balance: accounts.get(from) ?? 0 };
  },
  query: (accounts, name) => ({ ok: accounts.has(name), balance: accounts.get(name) ?? 0 }),
});
