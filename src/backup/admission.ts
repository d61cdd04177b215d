/**
 * Decides whether stopped directories may be combined in a forced recovery. The rules are those of a link between
 * running nodes: the same cluster, no exclusion (rule T16), and no difference in the chosen values (rule T20). Otherwise
 * the longer log of an abandoned history could replace acknowledged writes.
 */
import type { Slot } from '../base/types.ts';
import type { LogChain } from '../replica/group/log-chain.ts';
import { checkNotGivenUp, ExcludedMembers } from '../storage/datadir/excluded-members.ts';
import { type Exclusion, isAbandoned } from '../storage/datadir/exclusion.ts';
import { mismatch } from '../storage/datadir/files.ts';
import type { OfflineDirectory } from '../storage/datadir/offline-directory.ts';
import { type NodeFile, readNodeFile } from '../storage/datadir/stored-formats.ts';
import type { OfflineReplica } from './offline-replica.ts';

const CHOOSE = 'Recover from the directories of one history only. Nothing was changed.';

interface Survivor {
  directory: string;
  id: number;
  incarnation: number;
  exclusions: readonly Exclusion[];
}

function survivorOf({ directory, nodeId: id }: OfflineDirectory): Survivor {
  const { incarnation, inheritedExclusions = [] } = readNodeFile(directory) as NodeFile;
  const exclusions = [...new ExcludedMembers(directory, incarnation).shared, ...inheritedExclusions];
  return { directory, id, incarnation, exclusions };
}

function excludes({ exclusions }: Survivor, other: Survivor): boolean {
  const isNamed = ({ id, incarnation, isLifted }: Exclusion): boolean =>
    !isLifted && id === other.id && incarnation === other.incarnation;
  return exclusions.some(isNamed) || isAbandoned(other, other.exclusions, exclusions);
}

/** Throws ERR_SYNOD_DIRECTORY_MISMATCH unless the metadata of the directories would let their nodes connect. */
export function checkMembership(dataDirs: readonly OfflineDirectory[]): void {
  // An excluded directory can still become a cluster of its own.
  if (dataDirs.length === 1) return;
  const [first] = dataDirs;
  const foreign = dataDirs.find(({ clusterId }) => clusterId !== first.clusterId);
  if (foreign !== undefined)
    throw mismatch(`${foreign.directory} belongs to another cluster than ${first.directory}. Nothing was changed.`);
  const survivors = dataDirs.map(survivorOf);
  for (const one of survivors) {
    const by = survivors.find((other) => other !== one && excludes(other, one));
    if (by === undefined) continue;
    throw mismatch(
      `${by.directory} went on without ${one.directory} (node ${one.id}) after synod accept, so their states may differ. ${CHOOSE}`,
    );
  }
  for (const { directory, incarnation } of survivors) checkNotGivenUp(directory, incarnation);
}

/** Throws ERR_SYNOD_DIRECTORY_MISMATCH if two replicas have chosen different values in a shard. */
export function checkHistories(replicas: readonly OfflineReplica[]): void {
  if (replicas.length === 1) return;
  for (let shard = 0; shard < replicas[0].home.shards; shard++) {
    const chains = replicas.map((replica) => replica.historyOf(shard));
    for (const [at, chain] of chains.entries()) {
      const other = chains.findIndex((one) => chainsDiffer(chain, one));
      if (other < 0) continue;
      throw mismatch(
        `The histories differ: ${replicas[other].home.directory} has other commands in the log of shard ${shard} than ${replicas[at].home.directory}. ${CHOOSE}`,
      );
    }
  }
}

/** Compares as many slots as both chains cover. */
function chainsDiffer(one: LogChain, other: LogChain): boolean {
  const end = Math.min(one.end, other.end) as Slot;
  if (!one.knows(end) || !other.knows(end)) return false;
  if (one.origin === other.origin) return one.hashAt(end) !== other.hashAt(end);
  let first = end;
  while (one.knows(first - 1) && other.knows(first - 1)) first -= 1;
  const hashOf = (chain: LogChain): number => (chain.hashAt(end) - chain.hashAt(first)) | 0;
  return hashOf(one) !== hashOf(other);
}
