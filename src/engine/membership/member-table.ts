/**
 * The members of a node's cluster by place: status, links and births of threads look them up in its topology, which changes in place when the members do.
 * Whoever left stays at its place until another comes there, because it may still be asked for what it has (M10).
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

  /** `place`: of this node, where `set` does not name it any more; `former`: who left, and may still be needed. */
  constructor(
    set: MemberSet,
    id: number,
    place: MemberIndex,
    hosting: Hosting & Pick<Topology, 'preferredNodes'>,
    former: readonly MemberEntry[] = [],
  ) {
    const self = set.members.find((member) => member.id === id)?.place ?? place;
    this.#nodeIds[self] = id;
    this.topology = { ...hosting, nodeIds: this.#nodeIds, hosted: [self], voters: this.#voters, isNode: true };
    this.adopt({ members: former });
    this.adopt(set);
  }

  /** Returns who came to a place, and who is found elsewhere than before. */
  adopt(set: Pick<MemberSet, 'members'>): { come: MemberEntry[]; moved: MemberEntry[] } {
    // The index of a removed node may have been given to another one. This node keeps its own id all the same.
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

  /** Who has a place that `set` gives to nobody. */
  besides({ members }: MemberSet): MemberEntry[] {
    return this.entries.filter(({ place }) => members.every((member) => member.place !== place));
  }

  /** Everybody who has a place, by place. */
  get entries(): MemberEntry[] {
    return this.#entries.filter((entry) => entry !== undefined);
  }
}
