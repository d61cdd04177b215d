/**
 * The invariants that the simulator checks after every event. checkers.test.ts shows that each check can fail.
 *
 *   agreement      every replica has the same digest at the same watermark, across restarts
 *   persistence    a member still knows every promise and vote that it acknowledged after any crash (S1, S2)
 *   monotonicity   promises, votes and watermarks never decrease while a member runs (I1, I13)
 *   leadership     at most one member ever leads in a ballot
 *
 * The simulator covers the safety rules as follows:
 *
 *   S1, S2, S4     the persistence check
 *   S3, S5–S9      the agreement check, and the core's own assertions while contracts are enabled
 *   S7, S17, S18   the machine's command count per session, and the clients' history
 *   S11, S12       fault-damage.ts, which requires a damaged log to report its loss, and `isForgetful`
 *   S13            wiped and rejected directories
 *   S14, S16       the agreement check, with snapshots and truncation under corruption and crashes
 *   S19            the agreement check, which includes log time, and support/log-time-checker.ts
 *   S20            the history of reads
 *   S22–S24        links and volatile state are recreated at each start
 *
 * These checkers do not cover S10, S15, S21 and S26.
 */

import { MEMBERS_MAX } from '../../src/base/limits.ts';
import type { Ballot, MemberIndex, Slot } from '../../src/base/types.ts';
import { ACCEPTED, PROMISE } from '../../src/paxos/message.ts';
import type { ReplicaView } from '../../src/paxos/replica-view.ts';

export class AgreementChecker {
  readonly #digests = new Map<Slot, number>();
  violation = '';
  chosen = 0;

  onApplied(member: MemberIndex, watermark: Slot, digest: number): void {
    const known = this.#digests.get(watermark);
    if (known === undefined) this.#digests.set(watermark, digest);
    else if (known !== digest)
      this.violation ||= `member ${member} has another state than others at watermark ${watermark}`;
    if (watermark > this.chosen) this.chosen = watermark;
  }
}

/**
 * Tracks the promises and votes that each member has acknowledged, and checks that it still has them after a restart.
 */
export class PersistenceChecker {
  readonly #promised: number[];
  readonly #votes: Map<Slot, Ballot>[];
  violation = '';

  constructor() {
    this.#promised = new Array<number>(MEMBERS_MAX).fill(0);
    this.#votes = Array.from({ length: MEMBERS_MAX }, () => new Map<Slot, Ballot>());
  }

  /**
   * Clears the tracked votes of a member that entered a new epoch, because its earlier votes are chosen or void (rule
   * M5).
   */
  onEpoch(member: MemberIndex): void {
    (this.#votes[member] as Map<Slot, Ballot>).clear();
  }

  /** Records that a member sent a PROMISE for `ballot`, or an ACCEPTED for slots [first, end) in `ballot`. */
  onAnswer(member: MemberIndex, kind: number, ballot: Ballot, first: Slot, end: Slot): void {
    if (kind === PROMISE) this.#promised[member] = Math.max(this.#promised[member], ballot);
    if (kind !== ACCEPTED) return;
    const votes = this.#votes[member] as Map<Slot, Ballot>;
    for (let slot = first; slot < end; slot++) votes.set(slot, Math.max(votes.get(slot) ?? 0, ballot));
  }

  /**
   * Checks that a restarted member has recovered every promise and vote that it acknowledged, unless it is rejoining.
   */
  onRecovered(member: MemberIndex, state: ReplicaView): void {
    if (state.isRejoining) {
      this.#promised[member] = 0;
      this.#votes[member] = new Map();
      return;
    }
    if (state.promisedBallot < this.#promised[member]) {
      this.violation ||= `member ${member} forgot its promise of ${this.#promised[member]}, knows ${state.promisedBallot}`;
    }
    for (const [slot, ballot] of this.#votes[member] as Map<Slot, Ballot>) {
      if (slot < state.commitWatermark) continue;
      const i = state.window.index(slot);
      const knows = state.window.learned[i] === 1 || state.window.voteBallot[i] >= ballot;
      if (!knows) this.violation ||= `member ${member} forgot its vote for slot ${slot} at ${ballot}`;
    }
  }
}

/**
 * Checks that the epoch, promise, commit watermark and next slot of one member never decrease between a start and a
 * crash.
 */
export class MonotonyChecker {
  #promised = 0;
  #commit = 0;
  #next = 0;
  #epoch = 0;
  violation = '';

  onEvent(member: MemberIndex, state: ReplicaView): void {
    const { epoch } = state.configuration;
    if (epoch < this.#epoch) this.violation ||= `member ${member}: its epoch went back`;
    if (epoch > this.#epoch) this.#next = 0;
    this.#epoch = epoch;
    if (state.promisedBallot < this.#promised) this.violation ||= `member ${member}: its promise went back`;
    if (state.commitWatermark < this.#commit) this.violation ||= `member ${member}: its commit watermark went back`;
    if (state.window.nextSlot < this.#next) this.violation ||= `member ${member}: its next slot went back`;
    if (state.window.nextSlot > state.window.end) this.violation ||= `member ${member}: a slot lies outside the window`;
    this.#promised = state.promisedBallot;
    this.#commit = state.commitWatermark;
    this.#next = state.window.nextSlot;
  }
}

export class LeadershipChecker {
  readonly #leaderOf = new Map<Ballot, MemberIndex>();
  violation = '';
  elections = 0;

  onLeader(member: MemberIndex, ballot: Ballot): void {
    const known = this.#leaderOf.get(ballot);
    if (known !== undefined && known !== member)
      this.violation ||= `members ${known} and ${member} both led in ballot ${ballot}`;
    if (known === undefined) this.elections += 1;
    this.#leaderOf.set(ballot, member);
  }
}
