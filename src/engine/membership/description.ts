/** What a node tells about its cluster in a probe, and in the answer to one. It travels as JSON. */
import type { MemberSet } from '../../paxos/member-set.ts';
import type { Exclusion } from '../../storage/datadir/excluded-members.ts';
import type { JoinedCluster, SeenPeer } from '../../storage/datadir/node-metadata.ts';
import type { Told } from './progress.ts';

export interface AboutCluster extends JoinedCluster {
  set: MemberSet;
  /** Of the node that says this, while the members change. */
  progress?: Told;
  /** The newest stamp that the sender has seen of each member, by id. */
  seen?: Readonly<Record<string, SeenPeer>>;
  /** The exclusions that are durable at the sender. Earlier versions omit the field. */
  exclusions?: readonly Exclusion[];
}
