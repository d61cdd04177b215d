/** The errors with which a handle rejects calls. */
import { refusedForOverload } from '../../api/overload.ts';
import { asOverloaded, PLEASE_REPORT, SynodError } from '../../base/errors.ts';
import {
  BOTTLENECK_DISK,
  BOTTLENECK_MACHINE,
  REPLY_EVICTED,
  REPLY_NO_CALENDAR,
  REPLY_NO_SPACE,
  REPLY_QUERY_CRASHED,
  REPLY_QUERY_FAILED,
  REPLY_QUERY_SKIPPED,
  REPLY_SESSION_EXPIRED,
  REPLY_TOO_LARGE,
  REPLY_UNPACKING,
} from '../../rings/layout.ts';
import { readQueryError } from '../../wire/refusals.ts';

export function forged(): SynodError {
  return new SynodError(
    'ERR_SYNOD_VALUE',
    "Only Synod itself may deliver messages, or write the keys of messages, timers and ids, which begin with the bytes ff 'synod' 00. Use another key, or context.send inside the machine.",
  );
}

/** The error for every call on a closed handle. */
export function closed(): SynodError {
  return new SynodError('ERR_SYNOD_CLOSED', 'The handle is closed. Open a new one.');
}

/** The error for commands that were sent to a worker but not yet answered when their handle or session closed. */
export function unknown(what: string): SynodError {
  return new SynodError(
    'ERR_SYNOD_OUTCOME_UNKNOWN',
    `The ${what} was closed before the command was answered, so the command may or may not take effect.`,
  );
}

/**
 * Returns the error for commands that were sent to a worker but not yet answered when their shard failed in this
 * process. Other replicas may still choose these commands. The error is therefore not retryable, because the HTTP
 * client would otherwise send the commands a second time.
 *
 * The exception is a machine that threw where no other node exists. The shard has then stopped everywhere.
 */
export function publishedBefore(failure: SynodError): SynodError {
  if (failure.code === 'ERR_SYNOD_MACHINE_FAILED' && !failure.retryable) return failure;
  return new SynodError(
    'ERR_SYNOD_OUTCOME_UNKNOWN',
    'The shard stopped before the command was answered, so the command may or may not take effect. ' +
      `${failure.message}`,
    { cause: failure },
  );
}

export function unknownAtPause(): SynodError {
  return new SynodError(
    'ERR_SYNOD_OUTCOME_UNKNOWN',
    'The cluster paused for resharding before the command was answered, so the command may or may not take effect.',
  );
}

export function interruptedByPause(): SynodError {
  return new SynodError(
    'ERR_SYNOD_TIMEOUT',
    'The cluster paused for resharding, and the call had no effect. Retry it.',
  );
}

/** The error for a lane or session whose node is being resharded, or has been. */
export function resharded(what: 'lane' | 'session'): SynodError {
  return new SynodError(
    'ERR_SYNOD_SESSION_EXPIRED',
    `The ${what} has ended, because the cluster has paused for resharding. Its unanswered commands may or may not have taken effect. Open it again.`,
  );
}

/** Returns a sentence that names what limits an overloaded shard. */
export function describeBottleneck(bottleneck: number): string {
  if (bottleneck === BOTTLENECK_MACHINE) return "Its worker is saturated by the machine's commands, queries or timers.";
  if (bottleneck === BOTTLENECK_DISK) return 'The disk of its log is saturated.';
  return 'A link to its other replicas, their disks or the processors are saturated.';
}

export function overloaded(shard: number, bottleneck: number): SynodError {
  return refusedForOverload(`shard ${shard}`, describeBottleneck(bottleneck));
}

export function abortedInOverload(shard: number): SynodError {
  const message = `The call was aborted and had no effect. It was not sent, because shard ${shard} is overloaded, and its signal timed out. Retry it later, or send fewer calls.`;
  return asOverloaded(new SynodError('ERR_SYNOD_ABORTED', message));
}

export function describeStall(ms: number): string {
  return `The shard has made no progress for ${Math.round(ms)} ms. Check synod status or status().`;
}

export function sessionsFull(): SynodError {
  return new SynodError(
    'ERR_SYNOD_SESSIONS_FULL',
    "The shard's session table is full. Close unused clients and sessions.",
  );
}

export function expired(): SynodError {
  return new SynodError(
    'ERR_SYNOD_SESSION_EXPIRED',
    'The session expired, and the outcome of its unanswered commands is unknown. Open a new client.',
  );
}

/** The error for a query that threw. The reply has its message, and its `code` and `data` if it had them. */
export function queryFailure(bytes: Uint8Array, offset = 0, length = bytes.length): SynodError {
  return readQueryError(bytes, offset, offset + length);
}

/**
 * Converts a reply whose status is not REPLY_OK to an error. If a query threw, the error includes the message from the
 * state machine.
 */
export function replyError(
  status: number,
  isRead: boolean,
  bytes: Uint8Array,
  offset: number,
  length: number,
): SynodError {
  switch (status) {
    case REPLY_SESSION_EXPIRED:
      return expired();
    case REPLY_EVICTED:
      return new SynodError(
        'ERR_SYNOD_REPLY_EVICTED',
        'The command was applied once, but its reply is no longer stored. Do not repeat it; query the state to ' +
          'see its effect.',
      );
    case REPLY_TOO_LARGE:
      return isRead
        ? new SynodError(
            'ERR_SYNOD_PAYLOAD_TOO_LARGE',
            "The query's answer exceeds the maximum reply size. Query less data at once.",
          )
        : new SynodError(
            'ERR_SYNOD_REPLY_EVICTED',
            'The command was applied once, but its reply exceeds the maximum reply size. Do not repeat it; ' +
              'query the state to see its effect.',
          );
    case REPLY_NO_SPACE:
      return new SynodError(
        'ERR_SYNOD_DISK_FULL',
        'This replica cannot catch up or expire a key for the read, because its disk is full. Free disk space, use another ' +
          "node, or read with consistency 'stale'.",
      );
    case REPLY_NO_CALENDAR:
      return new SynodError(
        'ERR_SYNOD_TIMEOUT',
        "The read found a key that has ended by this node's clock, but the shard cannot log its expiry. " +
          'Check the disks and clocks of the members, and try again.',
      );
    case REPLY_QUERY_FAILED:
      return queryFailure(bytes, offset, length);
    case REPLY_QUERY_SKIPPED:
      return new SynodError('ERR_SYNOD_TIMEOUT', 'The query was interrupted by a change of the leader. Try again.');
    case REPLY_UNPACKING:
      return new SynodError(
        'ERR_SYNOD_FULL',
        'The read reaches a partition that is being restored. Try again in a moment.',
      );
    case REPLY_QUERY_CRASHED:
      return new SynodError(
        'ERR_SYNOD_MACHINE_FAILED',
        'The worker thread crashed or was restarted while it ran this query, so the query is not repeated. Check it for ' +
          "an endless loop or a large use of memory, and see the node's log.",
      );
    default:
      return new SynodError('ERR_SYNOD_INVARIANT', `Unknown reply status ${status}. ${PLEASE_REPORT}`);
  }
}

export function aborted(): SynodError {
  return new SynodError('ERR_SYNOD_ABORTED', 'The call was aborted and had no effect.');
}

const RETRY = 'Retry it or raise the timeout.';

export function notTaken(shard: number, cause = RETRY): SynodError {
  return new SynodError(
    'ERR_SYNOD_TIMEOUT',
    `The call to shard ${shard} timed out before a replica took it, and had no effect. ${cause}`,
  );
}

export function unanswered(shard: number, cause = RETRY): SynodError {
  return new SynodError('ERR_SYNOD_TIMEOUT', `The read of shard ${shard} timed out. ${cause}`);
}

export function unconfirmed(shard: number, cause: string | undefined): SynodError {
  const { code, message } = unknownAfterSending(`for shard ${shard} timed out`);
  return new SynodError(code, cause === undefined ? message : `${message} ${cause}`);
}

export function full(queueMax: number): SynodError {
  return new SynodError(
    'ERR_SYNOD_FULL',
    `The lane is full and ${queueMax} calls are already queued (waitersMax). Send fewer calls at once, or use tryPropose.`,
  );
}

export function unknownAfterSending(what: string, cause?: SynodError): SynodError {
  return new SynodError(
    'ERR_SYNOD_OUTCOME_UNKNOWN',
    `The command ${what} after it was sent, so it may or may not take effect, even later. Repeat it only if that is harmless, or with a condition or an id.`,
    cause && { cause },
  );
}

export function broken(error: unknown): SynodError {
  return new SynodError(
    'ERR_SYNOD_INVARIANT',
    `The session stopped on an internal error, and commands in flight may or may not take effect. ${PLEASE_REPORT} The error was: ${error}`,
    { cause: error },
  );
}
