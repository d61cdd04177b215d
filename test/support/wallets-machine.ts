/** Wallets that pay each other and send receipts. `ledger` records the payments that a wallet has received. */

import { defineMachine } from '../../src/index.ts';
import { refusal } from '../../src/machine/definition/refusal.ts';

// biome-ignore lint/style/noDefaultExport: reason: a machine is its module's default export
export default defineMachine({
  name: 'wallets',
  version: 1,
  state: 'store',
  apply: {
    deposit: (state, { amount }: { amount: number }) => state.put('balance', (state.get('balance') ?? 0) + amount),
    close: (state, { isClosed }: { isClosed: boolean }) => state.put('closed', isClosed),
    pay(state, { to, amount, note }: { to: string; amount: number; note?: string }, { key, send, enqueue }) {
      if ((state.get('balance') ?? 0) < amount) throw refusal('NO_FUNDS');
      state.put('balance', state.get('balance') - amount);
      send(to, { type: 'receive', amount, ...(note !== undefined && { note }) });
      if (note === 'receipt') enqueue('receipts', { from: key, to, amount });
    },
    payLater: (_state, payment: { to: string; amount: number }, { setTimer }) => setTimer('pay', 60_000, payment),
    receive(state, { amount }: { amount: number }, { sender }) {
      if (sender === undefined || state.get('closed') === true) throw refusal('CLOSED');
      state.put('balance', (state.get('balance') ?? 0) + amount);
      state.put(`from/${sender}`, [...(state.get(`from/${sender}`) ?? []), amount]);
    },
    /** Sends two copies of itself until the key is closed. */
    multiply(state, _command: object, { key, send }) {
      if (state.get('closed') !== true) for (let i = 0; i < 2; i++) send(key, { type: 'multiply' });
    },
  },
  onTimer(state, { value: { to, amount } }, { send }) {
    state.put('balance', state.get('balance') - amount);
    send(to, { type: 'receive', amount });
  },
  onReturn(state, { command }) {
    if (command.note === 'unwanted') throw refusal('UNWANTED');
    if (command.type === 'receive') state.put('balance', state.get('balance') + command.amount);
  },
  query: (state, from: string | null) => (from === null ? (state.get('balance') ?? 0) : state.get(`from/${from}`)),
});
