/**
 * The member table of a simulated node, which a real node keeps in its data directory: the node at each member index
 * ("place"). A free index goes to the next new member, so two nodes may disagree about which node has it.
 */

import type { MemberIndex } from '../../src/base/types.ts';
import { MemberTable } from '../../src/coordinator/membership/member-table.ts';
import { firstMembers, type MemberSet } from '../../src/paxos/member-set.ts';

const HOSTING = { logs: 1, workers: 1 };

export class Seat {
  readonly #id: number;
  #roster: MemberTable;
  /** The epoch of the member set that this node currently uses. */
  epoch = 1;
  /** The ids of the initial members, or undefined if this node joined later. */
  #founders: readonly number[] | undefined;

  constructor(index: MemberIndex, founders: number) {
    this.#id = index + 1;
    const ids = Array.from({ length: founders }, (_, place) => place + 1);
    this.#founders = index < founders ? ids : undefined;
    const present = firstMembers(ids.map((id) => ({ id, host: '', port: 0 })));
    this.#roster = new MemberTable(present, this.#id, index, HOSTING);
  }

  /** The node id at each member index. A removed node stays listed until its index is reused. */
  get idsByPlace(): readonly number[] {
    return this.#roster.topology.nodeIds;
  }

  get place(): MemberIndex {
    return this.#roster.topology.hosted[0] as MemberIndex;
  }

  /** Returns the member index that this node has for simulated node `index`, or -1 if it has no link to that node. */
  placeOf(index: MemberIndex): MemberIndex {
    return this.idsByPlace.indexOf(index + 1);
  }

  /** The ids of the first epoch; empty if the node joined later. */
  get founders(): readonly number[] {
    return this.#founders ?? [];
  }

  /** Initializes the table of a node with an empty directory from the member set that its peers report. */
  join(set: MemberSet): void {
    if (set.epoch > 1) this.#founders = undefined;
    this.#roster = new MemberTable(set, this.#id, this.place, HOSTING);
    this.epoch = set.epoch;
  }

  /** Adopts a member set that one of this node's groups has learned, if it is newer. */
  follow(set: MemberSet): void {
    if (set.epoch <= this.epoch) return;
    this.epoch = set.epoch;
    this.#roster.adopt(set);
  }
}
