/**
 * Keeps callers from the routing keys whose timers fell due in an outage, and still wait for a full backlog. A command
 * could otherwise pay an order that its timer has yet to cancel. Messages pass, because only they can drain the backlog.
 * Callers are kept from a partition in the same way while its restore is being unpacked, and its overdue timers fire.
 */

import { partitionEnd } from '../../api/partitions.ts';
import { SynodError } from '../../base/errors.ts';
import { allowsTransactions } from '../../base/rules.ts';
import { encodeUtf8 } from '../../base/utf8.ts';
import {
  ATOMIC_REFUSED,
  FIRST_ENTRY_AT,
  isAtomic,
  LENGTH_BYTES,
  REFUSAL_HEADER_BYTES,
} from '../../wire/atomic-protocol.ts';
import { OP_INDEX } from '../../wire/kv/index-format.ts';
import { operationOf, WAITING } from '../../wire/kv/message-commands.ts';
import { FOLLOW_PREFIX_BYTES, isFollowQuery } from '../../wire/subscription-protocol.ts';
import {
  EXTENDED_BYTES,
  isExtended,
  KEYED_HEADER_BYTES,
  keyEnd,
  TYPED_BACKLOG,
  TYPED_INDEX_PENDING,
} from '../../wire/typed-protocol.ts';
import { encodeRejection, writeReply } from '../definition/typed-replies.ts';
import type { HostedCommand, HostedReply } from '../hosted-machine.ts';
import { awaitsCatchUp } from '../kv/overdue-timers.ts';
import type { KvRecords } from '../kv/records.ts';
import type { AdaptedMachine } from './adapt-machine.ts';

const NOTHING = new Uint8Array(0);

/** Why a call cannot run yet, as a command and a query are told. */
export interface Obstacle {
  refusal: SynodError;
  pending: Uint8Array;
}

const obstacle = (cause: string, remedy: string): Obstacle => ({
  refusal: new SynodError('ERR_SYNOD_FULL', `${cause} The command had no effect. ${remedy}`),
  pending: encodeUtf8(`${cause} ${remedy}`),
});
export const OVERDUE_TIMERS = obstacle(
  'Timers that were due when the shard started again must fire first, but they wait for its backlog of messages.',
  'Try again later, and check for failed messages and stopped shards.',
);
export const UNPACKING = obstacle('The partition is being restored.', 'Try again in a moment.');

export const COLD_RECORDS = obstacle(
  'The query has to read many records from the disk.',
  'Read less, or allow more time.',
);

export type Call = Pick<HostedCommand, 'bytes' | 'offset' | 'length' | 'rules'>;

/** Judges a call of a store-backed machine by all that it can reach: its routing key, its partition or the shard. */
export function meetsOverdueTimer(records: KvRecords, call: Call, isPartitioned: boolean): boolean {
  const { bytes, offset, length, rules } = call;
  const operation = operationOf(bytes, offset, length);
  if (operation !== 0) return operation === OP_INDEX;
  if (!isPartitioned && allowsTransactions(rules)) return true;
  const route = routeOf(call, isPartitioned);
  // The machine refuses a call without a valid key.
  return route.length > 0 && awaitsCatchUp(records, route, isPartitioned);
}

/** Returns the routing key or the partition of a call that is no operation. It is empty if the call has none. */
export function routeOf({ bytes, offset, length }: Call, isPartitioned: boolean): Uint8Array {
  const end = offset + length;
  let at = offset;
  if (isFollowQuery(bytes, offset, length)) at += FOLLOW_PREFIX_BYTES;
  else if (isAtomic(bytes, offset, length)) at += FIRST_ENTRY_AT + LENGTH_BYTES;
  if (isExtended(bytes, at, end - at)) at += EXTENDED_BYTES;
  const from = at + KEYED_HEADER_BYTES;
  const to = isPartitioned ? partitionEnd(bytes, from, keyEnd(bytes, at, end)) : keyEnd(bytes, at, end);
  return to > from ? bytes.subarray(from, to) : NOTHING;
}

export function afterCatchUp(
  calls: AdaptedMachine['calls'],
  obstacleOf: (command: Call) => Obstacle | undefined,
): AdaptedMachine['calls'] {
  return {
    isPartitioned: calls.isPartitioned === true,
    query(query: HostedCommand, reply: HostedReply): void {
      const found = obstacleOf(query);
      if (found === undefined) calls.query(query, reply);
      else askAgain(query, reply, found);
    },
    apply(command: HostedCommand, reply: HostedReply): void {
      const found = obstacleOf(command);
      if (found === undefined) calls.apply(command, reply);
      else refuse(command, reply, found.refusal);
    },
  };
}

/** Makes the caller repeat a query or OP_INDEX, as for an index that is not up to date (machine-calls/index-wait). */
export function askAgain(query: Call, reply: HostedReply, { pending }: Obstacle): void {
  if (operationOf(query.bytes, query.offset, query.length) === OP_INDEX) writeReply(reply, WAITING, NOTHING);
  else writeReply(reply, TYPED_INDEX_PENDING, pending);
}

function refuse({ bytes, offset, length }: HostedCommand, reply: HostedReply, refusal: SynodError): void {
  const rejection = encodeRejection(refusal, false);
  const hasEntries = isAtomic(bytes, offset, length);
  if (hasEntries) writeReply(reply, ATOMIC_REFUSED, Buffer.concat([Uint8Array.of(0, TYPED_BACKLOG), rejection]));
  else writeReply(reply, TYPED_BACKLOG, rejection);
  reply.digestedLength = hasEntries ? REFUSAL_HEADER_BYTES + 1 : 1;
  reply.isRetryable = true;
}
