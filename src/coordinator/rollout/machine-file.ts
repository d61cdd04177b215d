/**
 * `machine.json` records which machine wrote a data directory, with its version, options and time zone. An in-process
 * cluster also keeps a copy in each replica's folder, so that these facts move with a folder that becomes a node.
 */
import { existsSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import type { AnnouncedMachine, MachineIdentity } from '../../api/machine-identity.ts';
import type { MachineSetup } from '../../replica/worker/protocol.ts';
import { readJson, writeDurably } from '../../storage/datadir/files.ts';

const MACHINE_FILE = 'machine.json';

export type Zone = Pick<AnnouncedMachine, 'timeZone' | 'isZoneOpen'>;

/** `version` is the highest machine version that any shard has switched to. */
export interface MachineFile extends MachineIdentity, Zone, Pick<MachineSetup, 'beganVersioned' | 'machineOptions'> {
  /** The prefixes of a combined machine at that version. */
  kinds?: string[];
}

/** True for the folder of an in-process cluster's replica, until a node has opened it. */
export const isReplicaFolder = (folder: string): boolean => existsSync(join(folder, 'identity.json'));

/** Lists the folders that hold the file. `replicas` is 0 for a node. */
export function machineFileFolders(directory: string, replicas: number): string[] {
  return [directory, ...Array.from({ length: replicas }, (_, replica) => join(directory, `replica-${replica}`))];
}

/**
 * Reads the file of a data directory. A replica's folder that is still inside its cluster's directory uses the
 * cluster's file, which is written first, and may be the only one. A cluster that has lost its file uses that of its
 * first replica.
 */
export function readMachineFile(directory: string): MachineFile | undefined {
  const parent = dirname(resolve(directory));
  const isInCluster = isReplicaFolder(directory) && existsSync(join(parent, 'cluster.json'));
  const path = (isInCluster ? [parent, directory] : machineFileFolders(directory, 1))
    .map((one) => join(one, MACHINE_FILE))
    .find(existsSync);
  return path === undefined ? undefined : readJson<MachineFile>(path);
}

/** Writes the file durably, unless the folder already has these contents. */
export function writeMachineFile(folder: string, file: MachineFile): void {
  const path = join(folder, MACHINE_FILE);
  const before = existsSync(path) ? readJson<MachineFile>(path) : undefined;
  if (JSON.stringify(file) !== JSON.stringify(before)) writeDurably(folder, path, file);
}
