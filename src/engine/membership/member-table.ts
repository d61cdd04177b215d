/**
 * The members by member index. Status, links and worker startup read them from `topology`, which is updated in place. A
 * former member keeps its index until another node takes it, because it may still have to serve its log (M10).
 */

import type { MemberIndex } from '../../base/types.ts';
import type { Address } from '../../config/index.ts';
import type { MemberEntry, MemberSet } from '../../paxos/member-set.ts';
import type { Hosting, Topology } from '../workers/topology.ts';

export class MemberTable {
  readonly topology: Topology;
  readonly #nodeIds: number[] = [];
  readonly #voters: MemberIndex[] = [];
  readonly #entries: MemberEntry[] = [];

  /**
   * `place` is the member index that this node keeps if `set` no longer contains it. `former` lists removed members
   * that lagging shards may still need.
   */
  constructor(
    set: MemberSet,
    id: number,
    memberIndex: MemberIndex,
    hosting: Hosting & Pick<Topology, 'preferredNodes'>,
    former: readonly MemberEntry[] = [],
  ) {
    const self = set.members.find((member) => member.id === id)?.place ?? memberIndex;
    this.#nodeIds[self] = id;
    this.topology = { ...hosting, nodeIds: this.#nodeIds, hosted: [self], voters: this.#voters, isNode: true };
    this.adopt({ members: former });
    this.adopt(set);
  }

  /** Applies a member set. Returns the members that are new at their index, and those whose address changed. */
  adopt(set: Pick<MemberSet, 'members'>): { come: MemberEntry[]; moved: MemberEntry[] } {
    // If this node was removed, its member index may have been given to another node. The local table still keeps this
    // node's id at that index.
    const [self] = this.topology.hosted;
    const members = set.members.filter(({ id, place }) => place !== self || id === this.#nodeIds[self]);
    const come = members.filter(({ id, place }) => this.#nodeIds[place] !== id);
    const isElsewhere = ({ host, port }: MemberEntry, before: Address | undefined): boolean =>
      before !== undefined && (before.host !== host || before.port !== port);
    const moved = members.filter(
      (member) => !come.includes(member) && isElsewhere(member, this.#entries[member.place]),
    );
    for (const member of members) {
      this.#nodeIds[member.place] = member.id;
      this.#entries[member.place] = member;
    }
    for (let place = 0; place < this.#nodeIds.length; place++) this.#nodeIds[place] ??= 0;
    this.#voters.splice(0, Infinity, ...set.members.filter(({ isVoter }) => isVoter).map(({ place }) => place));
    return { come, moved };
  }

  /** Returns the entries of former members whose member index is not used by the given member set. */
  besides({ members }: MemberSet): MemberEntry[] {
    return this.entries.filter(({ place }) => members.every((member) => member.place !== place));
  }

  /** All entries, former members included, ordered by index. */
  get entries(): MemberEntry[] {
    return this.#entries.filter((entry) => entry !== undefined);
  }
}
