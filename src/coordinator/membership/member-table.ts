/**
 * The table of a node's cluster members, by member index. Other modules read the table through `topology`, which is
 * updated in place. A removed member keeps its index until another node takes that index, because lagging replicas may
 * still need to fetch log entries from it (rule M10).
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
   * `memberIndex` is the index that this node uses if it has been removed from `set`. `former` lists removed members
   * that shards in an earlier epoch may still need.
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

  /**
   * Updates the table to a new member set. Returns the members that were not at their member index before (`come`), and
   * the members whose address has changed (`moved`).
   */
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
