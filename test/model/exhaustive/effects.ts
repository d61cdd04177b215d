/**
 * Helpers that turn a replica's actions into network messages and log values, and drop the parts that cannot affect the
 * search.
 */
import * as assert from 'uvu/assert';
import * as M from '../../../src/paxos/message.ts';
import * as O from '../../../src/paxos/outbox.ts';
import { FOLLOWER } from '../../../src/paxos/replica-state.ts';

/** The length in bytes of every value except a no-op. */
export const VALUE_LENGTH = 8;
/** Values from this number up are stop-signs. Member `value - STOP_VALUES` is the one that proposed the stop-sign. */
export const STOP_VALUES = 100;

/**
 * Sorts held-back messages and removes duplicates. The network may reorder and repeat messages, so neither their order
 * nor their count matters.
 */
export function asSet(actions: readonly Float64Array[]): Float64Array[] {
  const byText = new Map(actions.map((action) => [action.join(), action]));
  return [...byText.keys()].sort().map((text) => byText.get(text) as Float64Array);
}

/**
 * Zeroes the message fields that no receiver reads in a search without time: the commit watermark of some kinds, and
 * the round number of a heartbeat.
 */
export function forgetUnread(words: Float64Array): void {
  const kind = words[M.M_KIND];
  if (kind === M.PREPARE || kind === M.ACCEPTED || kind === M.REJECT || kind === M.VOTE_VALUE) words[M.M_COMMIT] = 0;
  if (kind === M.FETCH_VOTE) words[M.M_COMMIT] = 0;
  if (kind === M.HEARTBEAT && !M.isCommitNotice(words)) words[M.M_AUX] = 0;
}

/** Returns the value in the last record of a slot, which is the value that the state machine would apply. */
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

/** The part of a member's state that decides whether a message from or to that member can still have an effect. */
export interface Profile {
  role: number;
  promised: number;
  mayCampaign: boolean;
}

/**
 * True if a message can no longer have an effect. That applies to a response for a member that will stay a follower,
 * and to a request from such a member to one that has promised a higher ballot. For those requests the search assumes,
 * without checking, that a lower ballot is rejected (rules A5 and A9).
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
