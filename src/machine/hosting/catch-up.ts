/**
 * Keeps callers from the routing keys whose timers fell due in an outage, and still wait for a full backlog. A command
 * could otherwise pay an order that its timer has yet to cancel. Messages pass, because only they can drain the backlog.
 */

import { partitionEnd } from '../../api/partitions.ts';
import {
  ATOMIC_REFUSED,
  FIRST_ENTRY_AT,
  isAtomic,
  LENGTH_BYTES,
  REFUSAL_HEADER_BYTES,
} from '../../api/wire/atomic-protocol.ts';
import { OP_INDEX } from '../../api/wire/kv/index-format.ts';
import { operationOf } from '../../api/wire/kv/message-commands.ts';
import { FOLLOW_PREFIX_BYTES, isFollowQuery } from '../../api/wire/subscription-protocol.ts';
import {
  EXTENDED_BYTES,
  isExtended,
  KEYED_HEADER_BYTES,
  keyEnd,
  TYPED_BACKLOG,
} from '../../api/wire/typed-protocol.ts';
import { SynodError } from '../../base/errors.ts';
import { allowsTransactions } from '../../base/rules.ts';
import { encodeRejection, writeReply } from '../definition/typed-replies.ts';
import type { HostedCommand, HostedReply } from '../hosted-machine.ts';
import { awaitsCatchUp } from '../kv/overdue-timers.ts';
import type { KvRecords } from '../kv/records.ts';
import type { AdaptedMachine } from './adapt-machine.ts';

const REFUSAL = new SynodError(
  'ERR_SYNOD_FULL',
  "The key's timers must fire first, because they were due when the shard started again, but they wait for its backlog of messages. The command had no effect. Try again later, and check for failed messages and stopped shards.",
);

export type Call = Pick<HostedCommand, 'bytes' | 'offset' | 'length' | 'rules'>;

/** Judges a call of a store-backed machine by all that it can reach: its routing key, its partition or the shard. */
export function meetsOverdueTimer(records: KvRecords, call: Call, isPartitioned: boolean): boolean {
  const { bytes, offset, length, rules } = call;
  const operation = operationOf(bytes, offset, length);
  if (operation !== 0) return operation === OP_INDEX;
  if (!isPartitioned && allowsTransactions(rules)) return true;
  const end = offset + length;
  let at = offset;
  if (isFollowQuery(bytes, offset, length)) at += FOLLOW_PREFIX_BYTES;
  else if (isAtomic(bytes, offset, length)) at += FIRST_ENTRY_AT + LENGTH_BYTES;
  if (isExtended(bytes, at, end - at)) at += EXTENDED_BYTES;
  const from = at + KEYED_HEADER_BYTES;
  const to = isPartitioned ? partitionEnd(bytes, from, keyEnd(bytes, at, end)) : keyEnd(bytes, at, end);
  // The machine refuses a call without a valid key.
  return to > from && awaitsCatchUp(records, bytes.subarray(from, to), isPartitioned);
}

export function afterCatchUp(
  calls: AdaptedMachine['calls'],
  awaitsTimers: (command: Call) => boolean,
): AdaptedMachine['calls'] {
  return {
    isPartitioned: calls.isPartitioned === true,
    query: (query, reply) => calls.query(query, reply),
    apply(command: HostedCommand, reply: HostedReply): void {
      if (awaitsTimers(command)) refuse(command, reply);
      else calls.apply(command, reply);
    },
  };
}

function refuse({ bytes, offset, length }: HostedCommand, reply: HostedReply): void {
  const rejection = encodeRejection(REFUSAL, false);
  const hasEntries = isAtomic(bytes, offset, length);
  if (hasEntries) writeReply(reply, ATOMIC_REFUSED, Buffer.concat([Uint8Array.of(0, TYPED_BACKLOG), rejection]));
  else writeReply(reply, TYPED_BACKLOG, rejection);
  reply.digestedLength = hasEntries ? REFUSAL_HEADER_BYTES + 1 : 1;
  reply.isRetryable = true;
}
