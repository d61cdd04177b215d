/** A machine whose state cannot be resharded. The query of its URL names the defect. */
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { readNodeFile } from '../../../../src/storage/datadir/stored-formats.ts';
import { DIRECTORY } from '../host.ts';

const defect = new URL(import.meta.url).search.slice(1);

function exportByKey(): [string, unknown][] {
  const nodeId = readNodeFile(DIRECTORY)?.nodeId;
  if (defect === 'throws' && nodeId === 2) throw new Error('cannot export');
  if (defect === 'throws') return [];
  return [['a', defect === 'random' ? nodeId : 0]];
}

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default defineMachine({
  init: () => new Map<string, unknown>(),
  apply: () => 0,
  query: () => 0,
  ...(defect !== 'missing' && {
    exportByKey,
    importByKey: (state: Map<string, unknown>, key: string, value: unknown) => void state.set(key, value),
  }),
});
