/** A machine that counts how often each command was applied, in an entry of the store. */
import { defineMachine } from '../../../../src/machine/define-machine.ts';

export const tally = defineMachine<number, null, number>({
  name: 'tally',
  state: 'store',
  apply(state, n) {
    state.put(`${n}`, (state.get<number>(`${n}`) ?? 0) + 1);
    return n;
  },
  query: () => 0,
});

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default tally;
