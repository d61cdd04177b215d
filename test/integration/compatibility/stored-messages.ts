/** What the writer and the reader of the fixtures `messages-*` share. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** A message with a memo exceeds this `payloadBytesMax`, so it stays pending, and so do those after it. */
export const SMALL_LIMIT = 8192;
export const PAYEES = ['bob', 'cy', 'dee', 'eve'];
/** The messages of this many timers exceed a shard's backlog. */
export const BURST = 600;

/** Writes the machine's module. `entry` is the URL of Synod's API. */
export function writePayments(folder: string, entry: string): string {
  const file = join(folder, 'payments.mjs');
  const source = `import { defineMachine } from '${entry}';
    function pay(state, { to, amount, memo = 0 }, { send }) {
      send(to, { type: 'receive', amount, memo: 'm'.repeat(memo) });
      state.put('paid', (state.get('paid') ?? 0) + amount);
      return state.get('paid');
    }
    export default defineMachine({
      name: 'payments', state: 'store',
      apply: {
        pay,
        plan(_state, { count, afterMs, payment }, { setTimer }) {
          for (let i = 0; i < count; i++) setTimer(payment.to + i, afterMs, payment);
        },
        receive(state, { amount }, { key, sender, enqueue }) {
          if (key === 'closed') throw Object.assign(new Error('closed'), { code: 'CLOSED' });
          state.put('received', [...(state.get('received') ?? []), sender + amount]);
          enqueue('receipts', amount);
        },
      },
      onTimer: (state, { value }, context) => void pay(state, value, context),
      query: (state, name) => state.get(name) ?? null,
    });`;
  writeFileSync(file, source);
  return file;
}
