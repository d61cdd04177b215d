/** The values of a search, and how they are read from a member's log. */
import * as assert from 'uvu/assert';
import * as M from '../../../src/paxos/message.ts';
import * as O from '../../../src/paxos/outbox.ts';

/** The length in bytes of every value except a no-op. */
export const VALUE_LENGTH = 8;
/** Values from this number up are stop-signs. Member `value - STOP_VALUES` is the one that proposed the stop-sign. */
export const STOP_VALUES = 100;

export function lastRecord(records: readonly Float64Array[], slot: number): Float64Array | undefined {
  const isOfSlot = (record: Float64Array): boolean =>
    (record[O.A_OP] === O.PERSIST_VOTE || record[O.A_OP] === O.PERSIST_LEARNED) && record[M.M_SLOT] === slot;
  return records.findLast(isOfSlot);
}

/** Returns the value in the last record of a slot, which is the value that the state machine would apply. */
export function lastValue(records: readonly Float64Array[], slot: number): number {
  const record = lastRecord(records, slot);
  assert.ok(record !== undefined, `I13: slot ${slot} lies below the watermark and was never recorded`);
  return record[M.M_VALUE_CRC];
}

export function fillFromLog(words: Float64Array, records: readonly Float64Array[]): void {
  const value = lastValue(records, words[M.M_SLOT]);
  words[M.M_VALUE_LENGTH] = value === 0 ? 0 : VALUE_LENGTH + (value >= STOP_VALUES ? M.STOP_SIGN : 0);
  words[M.M_VALUE_CRC] = value;
}
