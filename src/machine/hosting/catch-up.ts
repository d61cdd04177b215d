/**
 * Refuses callers' commands while timers that fell due in an outage wait for a full backlog. Such a command could pay an
 * order that its timer has yet to cancel. Messages still pass, because only they can drain the backlog.
 */
import { ATOMIC_REFUSED, isAtomic, REFUSAL_HEADER_BYTES } from '../../api/wire/atomic-protocol.ts';
import { operationOf } from '../../api/wire/kv/message-commands.ts';
import { TYPED_BACKLOG } from '../../api/wire/typed-protocol.ts';
import { SynodError } from '../../base/errors.ts';
import { encodeRejection, writeReply } from '../definition/typed-replies.ts';
import type { HostedCommand, HostedReply } from '../hosted-machine.ts';
import type { AdaptedMachine } from './adapt-machine.ts';

const REFUSAL = new SynodError(
  'ERR_SYNOD_FULL',
  'The shard must first fire the timers that fell due while it was down, and they wait for its backlog of messages. The command had no effect. Try again later, and check for failed messages and stopped shards.',
);

export function afterCatchUp(calls: AdaptedMachine['calls'], isCatchingUp: () => boolean): AdaptedMachine['calls'] {
  return {
    isPartitioned: calls.isPartitioned === true,
    query: (query, reply) => calls.query(query, reply),
    apply(command: HostedCommand, reply: HostedReply): void {
      if (isCatchingUp() && operationOf(command.bytes, command.offset, command.length) === 0) refuse(command, reply);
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
