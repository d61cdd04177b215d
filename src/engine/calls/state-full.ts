/** Decides which commands are rejected while the state is at its memory limit, and words the error. */
import { SynodError } from '../../base/errors.ts';
import type { GroupId } from '../../base/types.ts';
import { commandMayGrow, type GatedDefinition } from '../../machine/command-gate.ts';
import { mayGrow } from '../../machine/kv/protocol/encode.ts';
import { SIDECAR_PREFIX_BYTES } from '../../machine/kv/protocol/layout.ts';
import { isRequest } from '../../machine/kv/protocol/request.ts';
import { startsWithMark } from '../../machine/kv/protocol/sidecar-mark.ts';
import type { MemoryGauge } from '../../platform/memory/memory-gauge.ts';

export const REMEDY = 'Delete data, or give every member more memory (memoryBytesMax).';

/**
 * Returns a function that tells whether a command may grow the counted state. `definition` belongs to a `defineMachine`
 * machine. The state of any other user machine is not counted, so its commands always pass.
 */
export function growthTest(isKvBeside: boolean, definition?: GatedDefinition): (command: Uint8Array) => boolean {
  if (!isKvBeside) return mayGrow;
  return (command) =>
    startsWithMark(command) && !isRequest(command)
      ? mayGrow(command.subarray(SIDECAR_PREFIX_BYTES))
      : definition !== undefined && commandMayGrow(definition, command);
}

export function describeUse({ isHeapFull, usedBytes, limitBytes, limiter, budgetBytes }: MemoryGauge): string {
  if (isHeapFull)
    return "The machine's state nearly fills the heap of a worker thread, which memoryBytesMax or --max-old-space-size limits.";
  const budget = limiter === 0 ? `memoryBytesMax (${mebibytes(budgetBytes)})` : `memoryBytesMax of node ${limiter}`;
  return `The state uses ${mebibytes(usedBytes)} of the ${mebibytes(limitBytes)} of memory that ${budget} leaves for it.`;
}

export function budgetExhausted(gauge: MemoryGauge): SynodError {
  return new SynodError('ERR_SYNOD_STATE_FULL', `${describeUse(gauge)} The command had no effect. ${REMEDY}`);
}

export function heldByOthers(group: GroupId): SynodError {
  return new SynodError(
    'ERR_SYNOD_STATE_FULL',
    `Shard ${group} cannot grow within memoryBytesMax, because other shards still hold the memory of their deleted keys. ` +
      'The command had no effect. Delete keys of this shard, or restart every member to return that memory.',
  );
}

export function shardFull(group: GroupId): SynodError {
  return new SynodError(
    'ERR_SYNOD_STATE_FULL',
    `Shard ${group} has nearly reached the memory limit of a shard (8 GiB). The command had no effect. Delete keys, ` +
      'or use more shards.',
  );
}

function mebibytes(bytes: number): string {
  return `${Number((bytes / 2 ** 20).toFixed(1))} MiB`;
}
