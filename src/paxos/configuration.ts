/**
 * A group's members, their indexes and quorums in one epoch, and this node's role among them. An epoch is the part of
 * the log between two membership changes.
 *
 * A member is either a voter or a standby (non-voting member). A node is an outsider if it has not been added yet, was
 * removed, or does not know the members. An outsider learns and serves chosen values, but neither votes nor campaigns.
 */
import { assert } from '../base/assert.ts';
import { MEMBERS_MAX, NODE_ID_MAX } from '../base/limits.ts';
import type { Epoch, MemberIndex, NodeId } from '../base/types.ts';
import { Quorums } from './quorum.ts';

export class Configuration {
  readonly epoch: Epoch;
  /** The node id at each member index, or 0 if the index is unused. */
  readonly nodeIds: readonly NodeId[];
  readonly self: MemberIndex;
  readonly quorums: Quorums;
  /**
   * A bit mask of the indexes of all other members. If the members are unknown, every bit except this node's is set.
   */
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
    assert(epoch >= 1, 'an epoch must be at least 1');
    assert(nodeIds.length >= 1 && nodeIds.length <= MEMBERS_MAX, 'the member count must be in the valid range');
    assert(new Set(known).size === known.length, 'member ids must be distinct');
    assert(
      known.every((id) => id >= 1 && id <= NODE_ID_MAX),
      'every node id must be in the valid range',
    );
    assert(self >= 0 && self < nodeIds.length && nodeId >= 1, 'this node must have a member index and an id');
    assert(quorums.memberCount === nodeIds.length, 'the quorums must match the member count');
    this.epoch = epoch;
    this.nodeIds = nodeIds;
    this.self = self;
    this.quorums = quorums;
    this.nodeId = nodeId;
    const others = nodeIds.reduce((mask, id, memberIndex) => (id === 0 ? mask : mask | (1 << memberIndex)), 0);
    this.peers = (known.length === 0 ? (1 << MEMBERS_MAX) - 1 : others) & ~(1 << self);
  }

  /** Creates the configuration of an epoch whose members this node does not know. */
  static unknown(epoch: Epoch, self: MemberIndex, nodeId: NodeId): Configuration {
    const places = new Array<NodeId>(MEMBERS_MAX).fill(0);
    return new Configuration(epoch, places, self, new Quorums(MEMBERS_MAX), nodeId);
  }

  /**
   * True if this node is a voter or a standby in this epoch. False if it has not been added yet, was removed, or does
   * not know the members.
   */
  get isMember(): boolean {
    return this.nodeIds[this.self] === this.nodeId;
  }

  get isKnown(): boolean {
    return this.nodeIds.some((id) => id !== 0);
  }

  /**
   * True if this node is a voting member. False for a standby, which follows the log but counts in no quorum (rule M6).
   */
  get isVoter(): boolean {
    return this.isMember && ((this.quorums.voters >>> this.self) & 1) === 1;
  }

  /**
   * Returns the index of the first voter at or after `memberIndex`, wrapping around. Returns -1 if `memberIndex` is
   * negative.
   */
  voterFrom(memberIndex: MemberIndex): MemberIndex {
    if (memberIndex < 0) return -1;
    let voter = memberIndex % this.nodeIds.length;
    while (((this.quorums.voters >>> voter) & 1) === 0) voter = (voter + 1) % this.nodeIds.length;
    return voter;
  }

  /** Returns a node's member index, or -1 if it is not a member. */
  indexOf(nodeId: NodeId): MemberIndex {
    return this.nodeIds.indexOf(nodeId);
  }
}
