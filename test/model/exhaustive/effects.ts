/** What a replica's actions become: messages in the network, values in the log. */
import * as assert from 'uvu/assert';
import * as M from '../../../src/paxos/message.ts';
import * as O from '../../../src/paxos/outbox.ts';
import { FOLLOWER } from '../../../src/paxos/replica-state.ts';

/** Of every value that is no no-op. */
export const VALUE_LENGTH = 8;
/** A value from here on is a stop-sign: the one of member (value - STOP_VALUES). */
export const STOP_VALUES = 100;

/** What is held back leaves together and into a network without order: neither order nor repetition matters. */
export function asSet(actions: readonly Float64Array[]): Float64Array[] {
  const byText = new Map(actions.map((action) => [action.join(), action]));
  return [...byText.keys()].sort().map((text) => byText.get(text) as Float64Array);
}

/** Without time only these kinds tell a watermark to somebody who heeds it, and rounds are nobody's concern. */
export function forgetUnread(words: Float64Array): void {
  const kind = words[M.M_KIND];
  if (kind === M.PREPARE || kind === M.ACCEPTED || kind === M.REJECT || kind === M.VOTE_VALUE) words[M.M_COMMIT] = 0;
  if (kind === M.FETCH_VOTE) words[M.M_COMMIT] = 0;
  if (kind === M.HEARTBEAT) words[M.M_AUX] = 0;
}

/** Value of the last record of a slot: what the log would give to the state machine. */
export function lastValue(records: readonly Float64Array[], slot: number): number {
  const isOfSlot = (record: Float64Array): boolean =>
    (record[O.A_OP] === O.PERSIST_VOTE || record[O.A_OP] === O.PERSIST_LEARNED) && record[M.M_SLOT] === slot;
  const record = records.findLast(isOfSlot);
  assert.ok(record !== undefined, `I13: slot ${slot} lies below the watermark and was never recorded`);
  return record[M.M_VALUE_CRC];
}

export function fillFromLog(words: Float64Array, records: readonly Float64Array[]): void {
  const value = lastValue(records, words[M.M_SLOT]);
  words[M.M_VALUE_LENGTH] = value === 0 ? 0 : VALUE_LENGTH + (value >= STOP_VALUES ? M.STOP_SIGN : 0);
  words[M.M_VALUE_CRC] = value;
}

/** What decides whether a message from or to a member can still matter. */
export interface Profile {
  role: number;
  promised: number;
  mayCampaign: boolean;
}

/**
 * Answers to a member that will follow for ever; requests of such a member to one that promised more and would only refuse them.
 * That a lower ballot is refused (A5, A9) is taken for granted here, as far as its leader is gone.
 */
export function isDead(words: Float64Array, sender: Profile, receiver: Profile): boolean {
  switch (words[M.M_KIND]) {
    case M.PROMISE_VOTE:
    case M.PROMISE:
    case M.ACCEPTED:
    case M.VOTE_VALUE:
    case M.REJECT:
      return followsForEver(receiver);
    case M.PREPARE:
    case M.ACCEPT:
    case M.HEARTBEAT:
      return receiver.promised > words[M.M_BALLOT] && followsForEver(sender);
    default:
      return false;
  }
}

const followsForEver = ({ role, mayCampaign }: Profile): boolean => role === FOLLOWER && !mayCampaign;
