/** Finds out whether the commands of a measurement have changed a store-backed machine's state. */
import { keysOfShards } from '../../api/routing.ts';
import { type ByteHost, KvCalls } from '../../store/kv-calls.ts';

const NO_KEYS = { from: Uint8Array.of(0), to: Uint8Array.of(0) };

/** Returns the least share of that many commands that has written nothing, or null if that cannot be known. */
export type UnchangedShare = (commands: number) => Promise<number | null>;

/** Call it before the first command. Each command that writes takes a revision of its shard, but a plain state has none. */
export async function watchChanges(host: ByteHost): Promise<UnchangedShare> {
  const routing = await host.routing;
  if (routing.isStoreBacked !== true) return async () => null;
  const revisions = async (): Promise<number[]> =>
    Promise.all(keysOfShards(routing).map(async (key) => (await KvCalls.of(host).range(key, NO_KEYS)).revision));
  const before = await revisions();
  return async (commands) => {
    // The revisions of a restored cluster are too large to be summed first.
    const changes = (await revisions()).reduce((sum, revision, shard) => sum + (revision - before[shard]), 0);
    return commands === 0 ? null : Math.max(0, 1 - changes / commands);
  };
}

/** Returns a warning if most commands have changed nothing. */
export function describeUnchanged(share: number | null): string[] {
  if (share === null || share <= 0.5) return [];
  const remedy = 'If each is to create a record, give it an id with $n that no earlier run has used.';
  return [`${Math.round(100 * share)} % of the commands changed nothing, so --command may not be typical. ${remedy}`];
}
