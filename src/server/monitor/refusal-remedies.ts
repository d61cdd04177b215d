/** What an operator should do about a member whose last connection ended for a given reason. */
import { REASONS, type Reason } from '../../api/status/link-reasons.ts';

/** Follows a member's name in the problem that reports its refusal. */
export const REFUSED = 'cannot connect';

const CHECK_ADDRESS = 'Check its address in the members setting';
const UPGRADE = 'Upgrade the older node, one release at a time.';

/** Null marks a reason that a stopped or paused member also causes. Such a member is reported as down. */
const REMEDIES: Readonly<Record<Reason, string | null>> = {
  closed: null,
  silent: null,
  stopping: null,
  replaced: null,
  reloaded: null,
  unreachable: null,
  slow: null,
  notSynod: `${CHECK_ADDRESS}, and that both nodes or neither have tls.`,
  wireVersion: UPGRADE,
  wrongCluster: `${CHECK_ADDRESS}, its cluster setting and its data directory.`,
  notMember: 'Compare the ids with synod member list. A removed node can return only under a new id.',
  wrongReceiver: 'Correct the address, or the id of the node that listens there.',
  wrongIncarnation: 'Restarting it with the same directory does not help.',
  oldBoot: 'Restore its latest directory, or start it with an empty one and --lost-replicas rejoin.',
  shards: 'Give all nodes the same shards setting.',
  tooMany: 'Find the program that opens many connections to the peer port.',
  plainText: 'Set tls on all nodes, or set insecure on a trusted network.',
  certificate: 'Check that both nodes have tls, with a valid certificate, tls.ca and tls.revoked, and a correct clock.',
  keys: 'Start the newer of the two with an empty directory and --lost-replicas rejoin.',
  wentBack: 'It reconnects as a member that has lost its state. If it has stopped, its log says how to start it.',
  runsElsewhere: 'Keep the process that has the latest data directory.',
  givenUp: 'Start it with an empty directory and --lost-replicas rejoin.',
  machine: 'Deploy the same machine on all nodes, or upgrade the node that runs an older version or release.',
  oldRelease: UPGRADE,
  // These end an established connection, and say nothing about why no new one follows.
  malformed: null,
  tooLong: null,
  checksum: null,
  wrongLink: null,
  wrongSequence: null,
};

/** Returns the text of a link's `reason` if restarting the peer would not cure it. */
export function describeRefusal(reason: string | undefined): string | undefined {
  return REMEDIES[reason as Reason] ? REASONS[reason as Reason].text : undefined;
}

/** Returns the remedy for a result of `describeRefusal`. A node of another release may report a text that has none. */
export function findRemedy(refusal: string): string | undefined {
  const reason = (Object.keys(REASONS) as Reason[]).find((one) => REASONS[one].text === refusal);
  return reason && (REMEDIES[reason] ?? undefined);
}
