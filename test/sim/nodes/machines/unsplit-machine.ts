/** A machine whose state cannot be resharded. The query of its URL names the defect. */
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { readNodeFile } from '../../../../src/storage/datadir/stored-formats.ts';
import { DIRECTORY } from '../harness/host.ts';

const defect = new URL(import.meta.url).search.slice(1);

function exportByKey(): [string, unknown][] {
  const nodeId = readNodeFile(DIRECTORY)?.nodeId;
  if (defect === 'throws' && nodeId === 2) throw new Error('cannot export');
  if (defect === 'throws') return [];
  // Each node reproduces the state's values, but one of them in another order.
  return [[nodeId === 2 ? 'a' : 'b', 0]];
}

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default defineMachine({
  init: () =>
    new Map<string, unknown>([
      ['a', 0],
      ['b', 0],
    ]),
  apply: () => 0,
  query: () => 0,
  ...(defect !== 'missing' && {
    exportByKey,
    importByKey: (state: Map<string, unknown>, key: string, value: unknown) => {
      state.delete(key);
      state.set(key, value);
    },
  }),
});
