/** Each command enqueues the next numbered update of its key, in that key's group, and returns the job's id. */
import { defineMachine } from '../../../../src/machine/define-machine.ts';

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default defineMachine<number, null, [number, string] | number>({
  ...{ name: 'updates', version: 1, state: 'store' },
  apply(state, delayMs, { key, enqueue }) {
    const number = (state.get<number>('count') ?? 0) + 1;
    state.put('count', number);
    return [number, enqueue('updates', { group: key, number }, { group: key, delayMs })];
  },
  query: (state) => state.get<number>('count') ?? 0,
});
