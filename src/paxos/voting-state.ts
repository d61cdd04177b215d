/**
 * Whether a replica may vote, as one state with one transition table (rules S12, I24 and T10). rejoin.ts explains the
 * procedure, and why it is safe.
 *
 *             ┌─ loss ─────▶ lost ───────────────────────────────────────────────────┐
 *   trusted ──┼─ copy ─────▶ asking ◀── epoch, floor ──▶ provisional ────────────────┼─ verified ─▶ trusted
 *             └─ rollback ─▶ rolledBack ◀── voters ──▶ pairAsking ◀─▶ pairProvisional ┘
 */

export type VotingState =
  /** Holds every promise and vote that it ever made, and votes. */
  | 'trusted'
  /** Its log is damaged or missing. It only learns, until a leader has been elected without it. */
  | 'lost'
  /** A verified peer has proven that its directory is outdated. It only learns, like a lost replica. */
  | 'rolledBack'
  /** Its directory is a copy or was empty. It does not vote until the other voters have reported their promises. */
  | 'asking'
  /** Has those promises, and votes only above them. Its own promise counts only if all voters promise. */
  | 'provisional'
  /** Rolled back, but one of two voters, so no leader can be elected without it. Otherwise like `asking`. */
  | 'pairAsking'
  /** Like `provisional`, but it never campaigns, and promises only to a verified candidate. */
  | 'pairProvisional';

export type VotingEvent =
  /** Recovery found that records are missing. */
  | 'loss'
  /** Recovery found a promise, which a replica makes only after it has rejoined. */
  | 'promise'
  /** The directory may be an old copy. */
  | 'copy'
  /** The directory is proven to be outdated. */
  | 'rollback'
  /** The configuration has this replica and exactly one other as voters. */
  | 'twoVoters'
  | 'otherVoters'
  /** A new epoch begins, whose voters have not reported their promises yet. */
  | 'epoch'
  /** All other voters have reported their promises. */
  | 'floor'
  /** The replica has learned everything that a leader above those promises recovered. */
  | 'verified';

/** An event that a row does not list leaves the state unchanged. */
const TRANSITIONS: Readonly<Record<VotingState, Partial<Record<VotingEvent, VotingState>>>> = {
  trusted: { loss: 'lost', copy: 'asking', rollback: 'rolledBack' },
  lost: { promise: 'trusted', verified: 'trusted' },
  rolledBack: { twoVoters: 'pairAsking', verified: 'trusted' },
  asking: { floor: 'provisional', verified: 'trusted' },
  provisional: { epoch: 'asking', verified: 'trusted' },
  pairAsking: { floor: 'pairProvisional', otherVoters: 'rolledBack', verified: 'trusted' },
  pairProvisional: { epoch: 'pairAsking', verified: 'trusted' },
};

export function nextVotingState(state: VotingState, event: VotingEvent): VotingState {
  return TRANSITIONS[state][event] ?? state;
}
