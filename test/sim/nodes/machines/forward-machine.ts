/** A machine that forwards numbers to other keys. The query of this module's URL sets its version, and a factor that changes its rules. */
import { defineMachine } from '../../../../src/machine/define-machine.ts';

const query = new URL(import.meta.url).searchParams;
const factor = Number(query.get('factor'));

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default defineMachine({
  name: 'forward',
  version: Number(query.get('version')),
  state: 'store',
  apply: {
    forward: (_state, { to, n }: { to: string; n: number }, { send }) => send(to, { type: 'note', n: n * factor }),
    note: (state, { n }: { n: number }) => state.put('notes', [...(state.get('notes') ?? []), n]),
    scale: (_state, { n }: { n: number }) => n * factor,
  },
  query: (state) => state.get('notes') ?? [],
});
