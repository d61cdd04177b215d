/** The figures of a kv store, for a test machine that needs only some of them. */
import type { HostedStore } from '../../src/machine/hosted-machine.ts';

export function fakeStore(members: Partial<HostedStore>): HostedStore {
  const zero = (): number => 0;
  return {
    ...{ storeBytes: zero, storeHeldBytes: zero, storeHistoryBytes: zero, storeKeys: zero, extraPuts: zero },
    ...{ takeEarliestDate: zero, trackChanges: () => {}, imageBytesMax: Infinity, changes: () => undefined },
    ...{ storeRecords: zero, ageHistory: () => {}, historyDueMs: () => Infinity, writtenBytes: new Float64Array(1) },
    countStuckGroups: zero,
    isGroupCountBehind: () => false,
    ...members,
  };
}
