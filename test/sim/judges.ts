/**
 * Collects the checkers that observe each group during a run. To add a checker, make it a field of `GroupJudges` and
 * list it in `all`. The methods of `Judges` pass it events from disks, frames and members.
 *
 *   disks ── onRecord ─┐
 *   frames ─ onFrame ──┼─▶ GroupJudges (by group) ─ violation ─▶ the simulator ends the run
 *   members ─ on… ─────┘
 */
import { fromWords } from '../../src/base/bits.ts';
import type { GroupId, MemberIndex, Slot } from '../../src/base/types.ts';
import type { MemberSet } from '../../src/paxos/member-set.ts';
import type { RecoveredRecord } from '../../src/storage/wal/wal.ts';
import {
  FRAME_AUX_WORD,
  FRAME_BALLOT_WORD,
  FRAME_GROUP_WORD,
  FRAME_SLOT_WORD,
  FRAME_TYPE_WORD,
} from '../../src/transport/frame.ts';
import { AgreementChecker, LeadershipChecker, PersistenceChecker } from './checkers.ts';
import { History } from './history.ts';
import { VoteBook } from './vote-book.ts';

/** A checker. `violation` describes the problem that it found, and is empty if there is none. */
export interface Judge {
  readonly violation: string;
}

export class GroupJudges {
  readonly history = new History();
  readonly agreement = new AgreementChecker();
  readonly leadership = new LeadershipChecker();
  readonly persistence: PersistenceChecker;
  readonly votes: VoteBook;
  readonly all: readonly Judge[];

  constructor(members: number) {
    this.persistence = new PersistenceChecker();
    this.votes = new VoteBook(members);
    this.all = [this.agreement, this.leadership, this.persistence, this.votes, this.history];
  }
}

export class Judges {
  readonly groups: readonly GroupJudges[];
  readonly #all: readonly Judge[];

  constructor(groups: number, members: number) {
    this.groups = Array.from({ length: groups }, () => new GroupJudges(members));
    this.#all = this.groups.flatMap(({ all }) => all);
  }

  of(group: GroupId): GroupJudges {
    return this.groups[group] as GroupJudges;
  }

  /** The first violation of any checker, or an empty string. */
  get violation(): string {
    for (const judge of this.#all) if (judge.violation !== '') return judge.violation;
    return '';
  }

  /** Called when a member starts or restarts. */
  onStart(member: MemberIndex): void {
    for (const { votes } of this.groups) votes.onStart(member);
  }

  /** Called when a record is durable on a member's disk. */
  onRecord(member: MemberIndex, record: RecoveredRecord): void {
    this.of(record.group).votes.onRecord(member, record);
  }

  /** Called when a member sends a frame. The member must never forget a promise or vote that the frame reports. */
  onFrame(member: MemberIndex, words: Int32Array, start: number): void {
    const { persistence, votes } = this.of(words[start + FRAME_GROUP_WORD]);
    const kind = (words[start + FRAME_TYPE_WORD] >>> 8) & 0xff;
    const ballot = pair(words, start + FRAME_BALLOT_WORD);
    const slot = pair(words, start + FRAME_SLOT_WORD);
    const aux = pair(words, start + FRAME_AUX_WORD);
    persistence.onAnswer(member, kind, ballot, slot, aux);
    votes.onFrame(member, kind, ballot, slot, aux);
  }

  /** Called when a member learns the member set of an epoch that begins at slot `first`. */
  onEpoch(member: MemberIndex, group: GroupId, { epoch, members }: MemberSet, first: Slot): void {
    const voters = members.reduce((mask, { id, isVoter }) => (isVoter ? mask | (1 << (id - 1)) : mask), 0);
    const { persistence, votes } = this.of(group);
    persistence.onEpoch(member);
    votes.onEpoch(member, epoch, first, voters);
  }

  /** Sums over the groups. */
  sum(count: (group: GroupJudges) => number): number {
    return this.groups.reduce((sum, group) => sum + count(group), 0);
  }
}

function pair(words: Int32Array, word: number): number {
  return fromWords(words[word], words[word + 1]);
}
