/** Counts each key's commands. A query asks for the count, padded to a number of bytes. */
import { defineMachine } from '../../../../src/machine/define-machine.ts';

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default defineMachine<null, number, unknown>({
  name: 'pages',
  state: 'store',
  apply: (state) => state.put('count', (state.get<number>('count') ?? 0) + 1),
  query: (state, bytes) => `${state.get('count') ?? 0}`.padEnd(bytes),
});
