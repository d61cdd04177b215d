/**
 * A configuration: the members of a group, their places (member index = bit number), its epoch and its quorums; and what this node is in it.
 *
 *   member    it votes, or follows as a standby
 *   outsider  it is not yet a member, or was removed, or does not know who the members are: it learns and serves what is chosen, and has no voice
 */
import { assert } from '../base/assert.ts';
import { MEMBERS_MAX, NODE_ID_MAX } from '../base/limits.ts';
import type { Epoch, MemberIndex, NodeId } from '../base/types.ts';
import { Quorums } from './quorum.ts';

export class Configuration {
  readonly epoch: Epoch;
  /** By place; 0 = a free one. */
  readonly nodeIds: readonly NodeId[];
  readonly self: MemberIndex;
  readonly quorums: Quorums;
  /** Bit mask of all members but this one; of all places where the members are not known. */
  readonly peers: number;
  readonly nodeId: NodeId;

  constructor(
    epoch: Epoch,
    nodeIds: readonly NodeId[],
    self: MemberIndex,
    quorums = new Quorums(nodeIds.length),
    nodeId = nodeIds[self] as NodeId,
  ) {
    const known = nodeIds.filter((id) => id !== 0);
    assert(epoch >= 1, 'epochs start at 1');
    assert(nodeIds.length >= 1 && nodeIds.length <= MEMBERS_MAX, 'member count out of range');
    assert(new Set(known).size === known.length, 'a node is a member once');
    assert(
      known.every((id) => id >= 1 && id <= NODE_ID_MAX),
      'node id out of range',
    );
    assert(self >= 0 && self < nodeIds.length && nodeId >= 1, 'this node has a place and an id');
    assert(quorums.memberCount === nodeIds.length, 'quorums are of another member count');
    this.epoch = epoch;
    this.nodeIds = nodeIds;
    this.self = self;
    this.quorums = quorums;
    this.nodeId = nodeId;
    const others = nodeIds.reduce((mask, id, place) => (id === 0 ? mask : mask | (1 << place)), 0);
    this.peers = (known.length === 0 ? (1 << MEMBERS_MAX) - 1 : others) & ~(1 << self);
  }

  /** An epoch whose members this node does not know. */
  static unknown(epoch: Epoch, self: MemberIndex, nodeId: NodeId): Configuration {
    const places = new Array<NodeId>(MEMBERS_MAX).fill(0);
    return new Configuration(epoch, places, self, new Quorums(MEMBERS_MAX), nodeId);
  }

  /** False for an outsider. */
  get isMember(): boolean {
    return this.nodeIds[this.self] === this.nodeId;
  }

  get isKnown(): boolean {
    return this.nodeIds.some((id) => id !== 0);
  }

  /** False for a standby: it follows and never counts (M6). */
  get isVoter(): boolean {
    return this.isMember && ((this.quorums.voters >>> this.self) & 1) === 1;
  }

  /** The first voter from a place on, around; -1 for none where the place is none. */
  voterFrom(place: MemberIndex): MemberIndex {
    if (place < 0) return -1;
    let voter = place % this.nodeIds.length;
    while (((this.quorums.voters >>> voter) & 1) === 0) voter = (voter + 1) % this.nodeIds.length;
    return voter;
  }

  /** Member index of a node, or -1. */
  indexOf(nodeId: NodeId): MemberIndex {
    return this.nodeIds.indexOf(nodeId);
  }
}
