/** A machine whose short commands write much: each overwrites 20 KB under each of ten keys, by calls. */
import { defineMachine } from '../../../../src/machine/define-machine.ts';

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default defineMachine({
  name: 'wide',
  state: 'store',
  transactions: true,
  apply(state, calls: number, { call }) {
    if (calls === 0) state.put('text', 'x'.repeat(20_000));
    for (let index = 0; index < calls; index++) call(`part-${index}`, 0);
    return undefined;
  },
  query: () => null,
});
