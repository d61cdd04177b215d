/** The description of its cluster that a node sends, as JSON, in a probe and in the response to a probe. */
import type { MemberSet } from '../../paxos/member-set.ts';
import type { Exclusion } from '../../storage/datadir/excluded-members.ts';
import type { JoinedCluster, SeenPeer } from '../../storage/datadir/node-metadata.ts';
import type { ReportedProgress } from './progress.ts';

export interface AboutCluster extends JoinedCluster {
  set: MemberSet;
  /** The sender's progress in catching up during a membership change. */
  progress?: ReportedProgress;
  /**
   * The newest generation stamp that the sender has seen from each member, by node id. A member compares its entry with
   * its own directory to detect that the directory is outdated.
   */
  seen?: Readonly<Record<string, SeenPeer>>;
  /** The records of excluded members that the sender has stored durably. Earlier versions omit the field. */
  exclusions?: readonly Exclusion[];
}
