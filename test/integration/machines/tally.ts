/** A machine for the tests that pass one as a value. */
import { defineMachine } from '../../../src/index.ts';

// biome-ignore lint/style/noDefaultExport: reason: a machine is the default export of its module
export default defineMachine({
  name: 'tally',
  state: 'store',
  apply(state, amount: number): number {
    state.put('total', (state.get('total') ?? 0) + amount);
    return state.get('total') ?? 0;
  },
  query: (state, _query: null): number => state.get('total') ?? 0,
});
