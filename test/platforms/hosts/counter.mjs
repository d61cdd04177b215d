import { defineMachine } from 'synod';

export const countBy = (step) =>
  defineMachine({
    state: 'store',
    apply: (state) => state.put('n', (state.get('n') ?? 0) + step),
    query: (state) => state.get('n'),
  });

export const byTens = countBy(10);

// biome-ignore lint/style/noDefaultExport: reason: a machine is the default export of its module
export default countBy(1);
