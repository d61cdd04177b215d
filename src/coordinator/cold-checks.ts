/** Refuses a start whose `coldBytesMax` cannot work, or whose state needs more than the setting allows. */
import { existsSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { isStoreBacked } from '../api/machine-identity.ts';
import { SynodError } from '../base/errors.ts';
import { formatBytes } from '../base/format-bytes.ts';
import { RULES_15 } from '../base/rules.ts';
import { budgetBytes, type MemoryPlan } from '../config/memory-budget.ts';
import type { MachineDescription } from '../machine/hosting/load.ts';
import { linuxPart, type NativeBinding } from '../platform/addon/binding.ts';
import { COLD_FOLDER } from '../platform/scratch-file.ts';
import { listSnapshots, snapshotPath } from '../storage/snapshot/file-store.ts';

/** A shard's snapshot has up to this many bytes of changes and replies besides its state. */
const SNAPSHOT_EXTRA_BYTES = 8 << 20;

const refusal = (text: string): SynodError => new SynodError('ERR_SYNOD_CONFIG', text);

type Machine = Pick<MachineDescription, 'identity' | 'latestLevel'>;

/** `name` is the setting `machine`. */
export const isInStore = (name: string, machine: Machine | undefined): boolean =>
  name === 'kv' || isStoreBacked(machine?.identity);

/** Throws if the machine cannot have the setting. */
export function checkColdMachine(name: string, machine: Machine | undefined): void {
  if (!isInStore(name, machine))
    throw refusal(
      "coldBytesMax needs the store or a machine with state: 'store', because any other state must be in memory. Remove the setting, or keep the state in the store.",
    );
  if (machine !== undefined && machine.latestLevel < RULES_15)
    throw refusal(
      'coldBytesMax needs a machine that imports Synod 0.15 or later. Upgrade the package that the machine imports, or remove the setting.',
    );
}

/** Throws unless the records that leave the memory for this folder of snapshots really free it. */
export function checkColdHost(directory: string, binding: NativeBinding | undefined): void {
  const addon = linuxPart(binding);
  if (addon === undefined)
    throw refusal(
      "coldBytesMax needs Linux and the addon, which returns freed memory to the system. Remove the setting, or install the addon and leave native at 'auto'.",
    );
  const path = existsSync(directory) ? directory : dirname(directory);
  if (existsSync(path) && addon.probePath(path).volatile)
    throw refusal(
      `coldBytesMax needs a disk, but ${path} is in memory (tmpfs). Move the directory to a local SSD, or remove the setting.`,
    );
}

function newestBytes(directory: string): number {
  const watermarks = existsSync(directory) ? listSnapshots(directory) : [];
  return watermarks.length === 0 ? 0 : statSync(snapshotPath(directory, Math.max(...watermarks))).size;
}

/**
 * Throws if the store in these folders of snapshots cannot be loaded. A state may exceed its limit at a start, so that its
 * owner can delete some of it, unless it was partly on disk and has lost the setting. None may exceed the host's memory.
 */
export function checkStateFits(
  directories: readonly string[],
  { shards, coldBytesMax }: { shards: number; coldBytesMax: number },
  plan: Pick<MemoryPlan, 'budgetBytes' | 'stateBytes'>,
  hostBytes = budgetBytes('auto'),
): void {
  if (plan.budgetBytes === 0) return;
  let bytes = 0;
  for (const directory of directories)
    for (let shard = 0; shard < shards; shard++)
      bytes += Math.max(0, newestBytes(join(directory, `group-${shard}`)) - SNAPSHOT_EXTRA_BYTES);
  const excess = `The state has more than ${formatBytes(bytes)}, but memoryBytesMax leaves ${formatBytes(plan.stateBytes)} for it`;
  const wasCold = directories.some((directory) => existsSync(join(directory, COLD_FOLDER)));
  if (wasCold && coldBytesMax === 0 && bytes > plan.stateBytes)
    throw refusal(`${excess}. It was kept partly on disk, so set coldBytesMax again, or raise memoryBytesMax.`);
  if (bytes > Math.max(plan.budgetBytes, hostBytes) + coldBytesMax)
    throw refusal(
      `${excess}, and coldBytesMax ${formatBytes(coldBytesMax)}. Raise coldBytesMax to keep the rest on disk, or give the process more memory.`,
    );
}
