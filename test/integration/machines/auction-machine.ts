/** The machine of `answers.test.ts`. Its data changes by commands, timers, messages and expiry. */

import { structured } from '../../../src/api/codecs/structured-codec.ts';
import { defineMachine } from '../../../src/machine/define-machine.ts';
import { refusal } from '../../../src/machine/definition/refusal.ts';

type Command = { type: 'bid' | 'later' | 'relay' | 'briefly' | 'note'; amount: number; to?: string };

const validate = (value: unknown) =>
  (value as Command).amount >= 0 ? { value } : { issues: [{ message: 'negative', path: ['amount'] }] };

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default defineMachine<Command, { unless?: number } | null, number>({
  state: 'store',
  codec: structured,
  command: { '~standard': { validate } },
  apply(state, { type, amount, to = '' }, { send, setTimer }) {
    const price = state.get<number>('price') ?? 0;
    if (type === 'bid' && amount <= price) throw refusal('LOW', { minimum: BigInt(price + 1) });
    if (type === 'later') setTimer('bid', 60_000, amount);
    else if (type === 'relay') send(to, { type: 'bid', amount });
    else state.put(type === 'note' ? 'note' : 'price', amount, type === 'briefly' ? { ttlMs: 60_000 } : {});
    return amount;
  },
  onTimer: (state, { value }) => state.put('price', value),
  query(state, query) {
    const price = state.get<number>('price') ?? 0;
    if (price === query?.unless) throw refusal('HIDDEN', new Set([price]));
    return price;
  },
});
