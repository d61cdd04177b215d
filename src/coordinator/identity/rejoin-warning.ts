/**
 * While a node cannot vote yet, logs a periodic warning that says why, which members the node waits for, and what the
 * operator can do. The warning repeats because a stalled cluster would otherwise look as if it were still starting,
 * while its WAL fills the disk unnoticed.
 */

import type { LinkStatus, NodeShardStatus } from '../../api/status/status.ts';
import type { ExcludedMembers } from '../../storage/datadir/excluded-members.ts';
import { FIRST_START, type OpenedNodeDirectory } from '../../storage/datadir/node-metadata.ts';

const NOTICE_MS = 10_000;
/**
 * During a node's first start, the warnings recommend `synod accept` (voting without the absent members) only after
 * this many warnings, because it is normal for the members of a new cluster to start slowly.
 */
const FIRST_START_NOTICES = 30;

const LOST_MEMORY =
  'If another voter has restarted too, the two wait for each other; use synod member replace on one of them. If half of the voters or more have restarted, stop all nodes at once and start them with bootstrap: true, which begins with an empty state.';

export interface Noticed {
  readonly links: readonly Pick<LinkStatus, 'node' | 'state' | 'reason'>[];
  /** Returns the node's status. The call is slow if there are thousands of shards. */
  status(): { shards: readonly Pick<NodeShardStatus, 'leader' | 'role'>[] };
  warn(text: string): void;
}

type VerificationState = Pick<OpenedNodeDirectory, 'isUnverified' | 'isRolledBack' | 'unverifiedReason'> &
  Partial<Pick<OpenedNodeDirectory, 'isReplacement' | 'isAccepted'>>;

type Acceptance = Pick<ExcludedMembers, 'awaitedIds' | 'excludedIds'>;

/**
 * Starts the periodic warnings and returns a function that stops them. `path` is the data directory, or undefined if
 * the logs are kept in memory.
 */
export function warnWhileRejoining(
  node: Noticed,
  directory: VerificationState,
  path: string | undefined,
  everyMs = NOTICE_MS,
  acceptance?: Acceptance,
): () => void {
  let notices = 0;
  let mayBeRejoining = directory.isReplacement === true;
  let reason = directory.unverifiedReason;
  const timer = setInterval(() => {
    // A node drops its links when it learns of a rollback, so the members seem absent until they have connected again.
    const isNews = reason !== directory.unverifiedReason;
    reason = directory.unverifiedReason;
    if (isNews) return;
    notices += 1;
    const isEarly = directory.unverifiedReason === FIRST_START && notices < FIRST_START_NOTICES;
    mayBeRejoining &&= node.status().shards.some(({ role }) => role === 'rejoining');
    const text = directory.isUnverified
      ? unverifiedWarning(node, directory, isEarly ? undefined : path, acceptance)
      : lostLogWarning(node, mayBeRejoining, path === undefined);
    if (text !== '') node.warn(text);
  }, everyMs);
  timer.unref();
  return () => clearInterval(timer);
}

function unverifiedWarning(
  node: Noticed,
  { unverifiedReason, isRolledBack, isAccepted }: VerificationState,
  path: string | undefined,
  { awaitedIds, excludedIds }: Acceptance = { awaitedIds: [], excludedIds: [] },
): string {
  // While an accepted node awaits members, none of its links is up.
  const away = node.links.filter(({ node: id, state }) =>
    awaitedIds.length > 0
      ? awaitedIds.includes(id)
      : state !== 'up' && !(isAccepted === true && excludedIds.includes(id)),
  );
  const isStalled = isRolledBack && node.status().shards.some(({ leader }) => leader === 0);
  if (away.length === 0 && !isStalled) return '';
  const why = `This node does not vote yet: ${unverifiedReason}.`;
  const knowing = away.filter(({ reason }) => reason === 'wrongIncarnation');
  // Both ends of a refused link report this reason. Only a new directory shows that this node is the one that changed.
  if (knowing.length > 0 && unverifiedReason !== FIRST_START)
    return (
      `${why} It has no link to ${namesOf(knowing)}, because one side has another directory than before. Stop the ` +
      'node that the log calls refused, and keep the data of the others. Follow "A node lost its disk" in recovery.md.'
    );
  if (knowing.length > 0)
    return (
      `${why} This node was known to ${namesOf(knowing)} with another directory. Restore that directory, or ` +
      "start with an empty one and lostReplicas: 'rejoin'."
    );
  const without = away.map(({ node: id }) => id).join() || 'none';
  const accept =
    path === undefined
      ? ''
      : ` If that is not possible, stop this node, run synod accept ${path} --without ${without}, and start it again.`;
  if (away.length === 0)
    return `${why} Too few members have disks that were not rolled back. Restore newer disks.${accept}`;
  return `${why} It is waiting for ${namesOf(away)} to start.${accept}`;
}

/**
 * Returns the warning for a node that lost its log, or '' if no warning is due. Such a node needs a promise from every
 * other voter before it votes or truncates its log.
 */
function lostLogWarning(node: Noticed, isRejoining: boolean, isInMemory: boolean): string {
  const away = node.links.filter(({ state }) => state !== 'up');
  if (away.length === 0 && isRejoining && isInMemory)
    return `This node lost its log and does not vote yet: it is catching up. ${LOST_MEMORY}`;
  if (away.length === 0 && isRejoining)
    return 'This node lost its log and does not vote yet: it is catching up. If another voter has lost its log too, the two wait for each other; use synod member replace on one of them.';
  if (away.length === 0 || node.status().shards.every(({ role }) => role !== 'rejoining')) return '';
  if (isInMemory) return `This node lost its log and does not vote yet: it waits for ${namesOf(away)}. ${LOST_MEMORY}`;
  return `This node lost its log and does not vote yet: it waits for ${namesOf(away)}. Start ${namesOf(away)} with the existing directory. If that is gone, use synod member replace, or synod recover if the other voters are not a majority.`;
}

const namesOf = (links: readonly { node: number }[]): string =>
  `${links.length === 1 ? 'node' : 'nodes'} ${links.map(({ node }) => node).join(', ')}`;
