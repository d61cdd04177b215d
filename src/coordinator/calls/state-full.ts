/** Decides which commands are rejected while the state is at its memory limit, and words the error. */

import { SynodError } from '../../base/errors.ts';
import { formatBytes } from '../../base/format-bytes.ts';
import type { GroupId } from '../../base/types.ts';
import { commandMayGrow, type GatedDefinition, type Growth } from '../../machine/hosting/command-gate.ts';
import { BY_ADDRESS_SPACE, type MemoryGauge } from '../../rings/memory-gauge.ts';
import { mayGrow } from '../../wire/kv/encode.ts';
import { SIDECAR_PREFIX_BYTES } from '../../wire/kv/layout.ts';
import { isRequest } from '../../wire/kv/request.ts';
import { startsWithMark } from '../../wire/kv/sidecar-mark.ts';
import { isTrial } from '../../wire/kv/trial.ts';

const REMEDY =
  "Delete data, or give every member more memory (memoryBytesMax). The store and machines with state: 'store' can also use the disk (coldBytesMax).";
const SHARD_REMEDY =
  'Delete keys, or lower idsKeptMs. Unless the machine has transactions: true, you can also use more shards.';
/** `count` and `clear` do not see these records, so a store that they fill seems empty. */
const IDS =
  "The ids of idempotent writes, of a machine's commands and of finished jobs take memory too, until their idsKeptMs " +
  'has passed. Deleting data does not free them.';

/**
 * Returns a function that tells whether a command may grow the counted state. `definition` belongs to a `defineMachine`
 * machine. The state of any other user machine is not counted, so its commands always pass. So does a trial.
 */
export function growthTest(isKvBeside: boolean, definition?: GatedDefinition): (command: Uint8Array) => Growth {
  if (!isKvBeside) return mayGrow;
  return (command) =>
    isForSidecar(command)
      ? !isTrial(command) && mayGrow(command.subarray(SIDECAR_PREFIX_BYTES))
      : definition !== undefined && commandMayGrow(definition, command);
}

/** True if the command is for the kv store beside a user's machine. */
export function isForSidecar(command: Uint8Array): boolean {
  return startsWithMark(command) && !isRequest(command);
}

function describeUse(gauge: MemoryGauge): string {
  const { isHeapFull, usedBytes, limitBytes, bufferBytes } = gauge;
  if (isHeapFull)
    return "The machine's state nearly fills the heap of a worker thread, which memoryBytesMax or --max-old-space-size limits.";
  const use = `The state uses ${formatBytes(usedBytes)} of the ${formatBytes(limitBytes)} of memory that ${budgetOf(gauge)} leaves for it.`;
  const buffers = `The buffers of busy shards take ${formatBytes(bufferBytes)} of that, which only fewer shards would free.`;
  return [use, ...(bufferBytes > 0 ? [buffers] : []), ...(gauge.coldBytes > 0 ? [describeCold(gauge)] : [])].join(' ');
}

const describeCold = (gauge: MemoryGauge): string =>
  gauge.exceedsSpare
    ? 'That includes what is on disk here, because some member lacks coldBytesMax.'
    : describeDisk(gauge);

function describeDisk({ coldBytes, coldLimitBytes }: MemoryGauge): string {
  return `${formatBytes(coldBytes)} are on disk here, and coldBytesMax or the disk of the smallest member allows ${formatBytes(coldLimitBytes)}.`;
}

/** Words the warning for a state whose cold part nears its limit. */
export const describeNearCold = (gauge: MemoryGauge): string =>
  `The state nears the limit of its cold part: ${describeDisk(gauge)} Beyond that, memory fills, and commands that may grow ` +
  'the state are rejected. Delete data, or raise coldBytesMax and free disk space on every member.';

/** Words the warning for a state that nears `capacityBytes`, which is below the gauge's limit if a shard sets it. */
export function describeNear(gauge: MemoryGauge, capacityBytes: number, shards: number): string {
  const then = 'At the limit, commands that may grow it are rejected.';
  if (capacityBytes === gauge.limitBytes) return `${describeUse(gauge)} ${then} ${REMEDY}`;
  return (
    `The state uses ${formatBytes(gauge.usedBytes)} of the ${formatBytes(capacityBytes)} that it can reach with shards: ${shards}, ` +
    `because a shard holds at most 8 GiB. ${then} More memory does not help. ${SHARD_REMEDY}`
  );
}

/** Words the warning for a store in which some shard rejects commands. */
export function describeFull(gauge: MemoryGauge): string {
  if (gauge.isFull) return `${describeUse(gauge)} Commands that may grow the state are rejected. ${REMEDY} ${IDS}`;
  const rejecting = `${describeUse(gauge)} Some shards reject commands that may grow the state`;
  return gauge.isSpent
    ? `${rejecting}, because the memory of deleted keys stays with their shards. Restart every member to return it.`
    : `${rejecting}, because they have nearly reached the memory limit of a shard (8 GiB). ${SHARD_REMEDY}`;
}

function budgetOf({ limiter, budgetBytes }: MemoryGauge): string {
  if (limiter === BY_ADDRESS_SPACE) return 'the limit of the address space (ulimit -v)';
  if (limiter === 0) return `memoryBytesMax (${formatBytes(budgetBytes)})`;
  return `ulimit -v or memoryBytesMax of node ${limiter}`;
}

export function budgetExhausted(gauge: MemoryGauge): SynodError {
  return new SynodError('ERR_SYNOD_STATE_FULL', `${describeUse(gauge)} The command had no effect. ${REMEDY} ${IDS}`);
}

/**
 * Words the refusal of a lane or session. Those send no trials, because a refused one would use up its number, and a caller
 * that resumes the session would take it for applied.
 */
export function withoutTrial({ code, message }: SynodError): SynodError {
  return new SynodError(
    code,
    `${message} If a store-backed machine's command frees room, send it outside a lane or session, or let mayGrow return false for it.`,
  );
}

export function heldByOthers(group: GroupId): SynodError {
  return new SynodError(
    'ERR_SYNOD_STATE_FULL',
    `Shard ${group} cannot grow within memoryBytesMax, because other shards still hold the memory of their deleted keys, ` +
      'or this shard cannot reuse its own. The command had no effect. Delete keys of this shard, or restart every member to return that memory.',
  );
}

export function shardFull(group: GroupId): SynodError {
  return new SynodError(
    'ERR_SYNOD_STATE_FULL',
    `Shard ${group} has nearly reached the memory limit of a shard (8 GiB). The command had no effect. ${SHARD_REMEDY}`,
  );
}
