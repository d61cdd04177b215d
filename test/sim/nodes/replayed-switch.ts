/**
 * Recognizes a limit that changing-a-machine.md states: a node replays a version switch from its own log with later
 * code whose `migrate` ignores `context.version`. The start is refused, and the previous code must run once.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { SynodError } from '../../../src/base/errors.ts';
import { machineOfImage } from '../../../src/replica/apply/machine-version.ts';
import { SNAPSHOTS } from '../../../src/storage/datadir/node-metadata.ts';
import { listSnapshots, snapshotFileName } from '../../../src/storage/snapshot/file-store.ts';
import { releaseOf, urlOf } from './ledger.ts';
import { chunksOfFile } from './stored-states.ts';

function versionOfNewestSnapshot(folder: string): number {
  const slot = listSnapshots(folder).at(-1);
  if (slot === undefined) return 0;
  const [head] = chunksOfFile(join(folder, snapshotFileName(slot)));
  return machineOfImage(head)?.version ?? 0;
}

/** Returns the code that logged the switch if `error` is that refusal. The caller must run in the node's process. */
export function codeOfReplayedSwitch(error: SynodError, directory: string, machine: string): string | undefined {
  if (error.code !== 'ERR_SYNOD_REPLAY_DIFFERS' || !machine.includes('ledger-machine')) return undefined;
  const release = releaseOf(machine);
  // Only these releases have such a `migrate`.
  if (release.kind === 'raw' || release.kind === 'partitioned' || release.version % 2 === 0) return undefined;
  const { version } = JSON.parse(readFileSync(join(directory, 'machine.json'), 'utf8'));
  const shard = /of shard (\d+)/.exec(error.message)?.[1];
  const stored = versionOfNewestSnapshot(join(directory, SNAPSHOTS, `group-${shard}`));
  return stored < version && version < release.version ? urlOf({ ...release, version, defect: 'none' }) : undefined;
}
