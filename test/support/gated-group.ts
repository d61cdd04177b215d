/** An answer gate on a replica whose log and confirmations a test controls. */
import { AnswerGate, type Gated } from '../../src/replica/group/answer-gate.ts';

export class GatedGroup {
  appliedWatermark = 0;
  /** The watermark of each question to the members. */
  readonly questions: number[] = [];
  readonly applier = { isObservable: true };
  readonly state = { tick: 0, commitWatermark: 0, timing: { heartbeatTicks: 5, electionTimeoutTicks: 50 } };
  readonly replica = {
    state: this.state,
    isLeader: false,
    hearsLeader: true,
    quiescence: { recordActivity(): void {} },
  };
  readonly confirmation = {
    isConfirmed: false,
    isOutrun: false,
    askAgain: (): void => void this.questions.push(this.appliedWatermark),
    request: (): void => {
      Object.assign(this.confirmation, { isConfirmed: false, isOutrun: false }).askAgain();
    },
  };
  readonly gate = new AnswerGate(this as unknown as Gated);

  /** Does what a worker does in one iteration: applies a slot if it may, and returns true if it may answer. */
  serve(hasCallers = true): boolean {
    if (!this.gate.holdsSlots && this.appliedWatermark < this.state.commitWatermark) this.appliedWatermark += 1;
    return this.gate.admits(hasCallers);
  }
}
