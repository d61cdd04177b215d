/** Unwraps a command that was sent to a full state (wire/kv/trial), and tells the machine that it has no room. */

import { GROWTH_BY_EFFECT_FROM } from '../../base/rules.ts';
import { REQUEST_REPLY_HEADER_BYTES } from '../../wire/kv/request.ts';
import { skipMark } from '../../wire/kv/sidecar-mark.ts';
import { KV_OK } from '../../wire/kv/single-key.ts';
import { FULL, FULLNESS_AT, KV_TRIAL, NO_ROOM, OVERDRAWN, TRIAL_HEADER_BYTES } from '../../wire/kv/trial.ts';
import type { HostedCommand, HostedReply } from '../hosted-machine.ts';
import type { KvPort } from '../kv-port.ts';
import type { AdaptedMachine } from './adapt-machine.ts';
import { applyRequest, holdsRequest } from './request-records.ts';

/** True if a command, whose sidecar mark has been skipped, is a trial. */
export const holdsTrial = ({ bytes, offset, length, rules }: HostedCommand): boolean =>
  bytes[offset] === KV_TRIAL && length >= TRIAL_HEADER_BYTES && rules >= GROWTH_BY_EFFECT_FROM;

export function applyTrial(
  port: KvPort,
  machine: AdaptedMachine['calls'],
  command: HostedCommand,
  reply: HostedReply,
): void {
  const isOverdrawn = command.bytes[command.offset + FULLNESS_AT] === OVERDRAWN;
  command.offset += TRIAL_HEADER_BYTES;
  command.length -= TRIAL_HEADER_BYTES;
  const hasId = skipMark(command);
  command.fullness = hasId && isOverdrawn ? OVERDRAWN : FULL;
  try {
    if (!hasId) machine.apply(command, reply);
    else if (!holdsRequest(command)) refuseGrowth(reply);
    else {
      applyRequest(port, machine, command, reply);
      if (wrapsNoRoom(reply)) refuseGrowth(reply);
    }
  } finally {
    command.fullness = 0;
  }
}

const wrapsNoRoom = ({ bytes, offset, length }: HostedReply): boolean =>
  length > REQUEST_REPLY_HEADER_BYTES &&
  bytes[offset] === KV_OK &&
  bytes[offset + REQUEST_REPLY_HEADER_BYTES] === NO_ROOM;

/** Answers a trial that has had no effect, and leaves its id free. */
export function refuseGrowth(reply: HostedReply): void {
  reply.bytes[reply.offset] = NO_ROOM;
  reply.length = 1;
  reply.digestedLength = 1;
  reply.isRetryable = true;
}
