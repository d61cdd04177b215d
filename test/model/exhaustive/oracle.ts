/**
 * Checks a state of the whole group, using only durable votes and applied values. A slot has one value per ballot and
 * one chosen value, only chosen values are applied, and an epoch has one configuration (rules I3, I10, I12 and I25).
 */
import { Quorums } from '../../../src/paxos/quorum.ts';
import { STOP_VALUES } from './effects.ts';
import type { Facts } from './member-machine.ts';

export interface Verdict {
  violation: string;
  /** The number of slots in which a value is chosen. */
  chosen: number;
}

interface Votes {
  epoch: number;
  ballot: number;
  slot: number;
  value: number;
  members: number;
}

class Broken extends Error {}

/** `next[m]` is the bit mask of the voters that the stop-sign of member m names. */
export function judge(members: readonly Facts[], quorums: Quorums, next: readonly number[] = []): Verdict {
  try {
    const votes = tally(members);
    const chosen = chosenIn(1, votes, quorums);
    // Values after the first chosen stop-sign are void, and the next epoch decides those slots (rules M1 and M4).
    let border = 0;
    while (chosen.has(border) && (chosen.get(border) as number) < STOP_VALUES) border += 1;
    const stop = chosen.get(border);
    if (stop !== undefined) {
      const voters = new Quorums(quorums.memberCount, undefined, undefined, next[stop - STOP_VALUES]);
      for (const slot of [...chosen.keys()]) if (slot > border) chosen.delete(slot);
      for (const [slot, value] of chosenIn(2, votes, voters)) if (slot > border) chosen.set(slot, value);
    }
    for (const [member, { applied }] of members.entries()) checkApplied(member, applied, chosen);
    return { violation: '', chosen: chosen.size };
  } catch (error) {
    if (error instanceof Broken) return { violation: error.message, chosen: 0 };
    throw error;
  }
}

function tally(members: readonly Facts[]): Votes[] {
  const tallied = new Map<string, Votes>();
  for (const [member, { votes }] of members.entries()) {
    for (const [ballot, slot, value, epoch = 1] of votes) {
      const key = `${epoch}:${ballot}:${slot}`;
      const entry = tallied.get(key) ?? { epoch, ballot, slot, value, members: 0 };
      if (entry.value !== value) throw new Broken(`I3: slot ${slot} has two values in ballot ${ballot}`);
      entry.members |= 1 << member;
      tallied.set(key, entry);
    }
  }
  return [...tallied.values()];
}

function chosenIn(epoch: number, votes: readonly Votes[], quorums: Quorums): Map<number, number> {
  const chosen = new Map<number, number>();
  for (const { slot, value, members } of votes.filter((vote) => vote.epoch === epoch)) {
    if (!quorums.isAcceptQuorum(members)) continue;
    if ((chosen.get(slot) ?? value) !== value) throw new Broken(`I12: two values are chosen in slot ${slot}`);
    chosen.set(slot, value);
  }
  return chosen;
}

function checkApplied(member: number, applied: readonly number[], chosen: ReadonlyMap<number, number>): void {
  for (const [slot, value] of applied.entries()) {
    if (!chosen.has(slot)) throw new Broken(`I10: member ${member} applied slot ${slot}, which nobody chose`);
    if (chosen.get(slot) !== value) throw new Broken(`I12: member ${member} applied another value in slot ${slot}`);
  }
}
