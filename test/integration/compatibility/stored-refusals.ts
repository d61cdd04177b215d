/** What the writer and the reader of the fixture `refusals-*` share. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';

export const LOTS = ['lot-1', 'lot-2', 'lot-3', 'lot-4'];
/** Each round has an accepted and a refused bid per lot. The first is in the backup, and the last only in the log. */
export const ROUNDS = [1, 2, 3];

/** Writes the machine's module. `entry` is the URL of Synod's API. Before 0.14, any error with a code refused. */
export function writeAuctions(folder: string, entry: string, callsRefusal = true): string {
  const file = join(folder, 'auctions.mjs');
  const error = callsRefusal
    ? "refusal('LOW', 'too low', { price, currency: '€' })"
    : "Object.assign(new Error('too low'), { code: 'LOW', data: { price, currency: '€' } })";
  const source = `import { defineMachine, refusal } from '${entry}';
    export default defineMachine({
      name: 'auctions', state: 'store',
      apply(state, amount) {
        const price = state.get('price') ?? 0;
        if (amount <= price) throw ${error};
        state.put('price', amount);
        return amount;
      },
      query: (state) => state.get('price') ?? 0,
    });`;
  writeFileSync(file, source);
  return file;
}
