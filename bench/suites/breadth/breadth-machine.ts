/** The store-backed machine of the suite `breadth`. */
import { defineMachine } from '../../../src/index.ts';
import { apply, type Command, type Effects, query } from './handlers.ts';

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default defineMachine({
  name: 'breadth',
  version: 1,
  state: 'store',
  apply: (state, command: Command, context) => apply(state, command, context as Effects),
  query,
  onTimer() {},
});
