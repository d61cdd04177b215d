/** A machine whose command may call another key. The query of this module's URL says whether it has transactions. */
import { defineMachine } from '../../../src/machine/define-machine.ts';

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default defineMachine<string | null, null, string>({
  ...{ state: 'store', transactions: new URL(import.meta.url).searchParams.get('transactions') === 'true' },
  apply: (_state, other, { call, key }) => (other === null ? key : call(other, null)),
  query: () => '',
});
