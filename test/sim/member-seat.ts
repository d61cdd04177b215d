/**
 * Where a simulated node stands among the members of its groups, and whom it finds at the other places: what a real node keeps in its directory. A place that became free is given to
 * the next new member, so two nodes can take different ones to be there.
 */

import type { MemberIndex } from '../../src/base/types.ts';
import { MemberTable } from '../../src/engine/membership/member-table.ts';
import { firstMembers, type MemberSet } from '../../src/paxos/member-set.ts';

const HOSTING = { logs: 1, workers: 1 };

export class Seat {
  readonly #id: number;
  #roster: MemberTable;
  /** Of the set that it goes by. */
  epoch = 1;
  /** With whom the node begins; undefined where it came later. */
  #founders: readonly number[] | undefined;

  constructor(index: MemberIndex, founders: number) {
    this.#id = index + 1;
    const ids = Array.from({ length: founders }, (_, place) => place + 1);
    this.#founders = index < founders ? ids : undefined;
    const present = firstMembers(ids.map((id) => ({ id, host: '', port: 0 })));
    this.#roster = new MemberTable(present, this.#id, index, HOSTING);
  }

  /** Nodes by place, with those that left and were not followed by others. */
  get idsByPlace(): readonly number[] {
    return this.#roster.topology.nodeIds;
  }

  get place(): MemberIndex {
    return this.#roster.topology.hosted[0] as MemberIndex;
  }

  /** -1: it has no link to that node. */
  placeOf(index: MemberIndex): MemberIndex {
    return this.idsByPlace.indexOf(index + 1);
  }

  /** The ids of the first epoch; empty if the node joined later. */
  get founders(): readonly number[] {
    return this.#founders ?? [];
  }

  /** A node with an empty directory is told by the others who the members are. */
  join(set: MemberSet): void {
    if (set.epoch > 1) this.#founders = undefined;
    this.#roster = new MemberTable(set, this.#id, this.place, HOSTING);
    this.epoch = set.epoch;
  }

  /** A group here has learned another set. */
  follow(set: MemberSet): void {
    if (set.epoch <= this.epoch) return;
    this.epoch = set.epoch;
    this.#roster.adopt(set);
  }
}
