/** Turns the WALs and snapshots that a resharding replaces into rewind files (files.ts). */
import { existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { LOG_BYTES_MIN } from '../../base/log-space.ts';
import { measureVolume } from '../../platform/free-space.ts';
import { listSnapshots, snapshotPath } from '../snapshot/file-store.ts';
import { addRewindFile, endsOf, listRewindFiles, namesIn, rewindFolders, syncRewindFolder } from './files.ts';

interface Generation {
  clusterId: number;
  shards: number;
  logs: number;
}

/** Records that a generation is about to end, and that its files are to be kept. */
export function markEnd(dataDir: string, { clusterId, shards, logs }: Generation): void {
  try {
    addRewindFile(dataDir, { kind: 'end', clusterId, log: logs, timeMs: Date.now(), shard: shards, at: 0, version: 0 });
  } catch {
    // reason: without this record, the switch deletes the files.
  }
}

/**
 * Moves the files of the generation `clusterId`, if `markEnd` has asked for that and `newLogs` WALs fit beside them.
 * Throws unless all moves, also those of the running node, are durable. A power cut could otherwise put an old segment
 * or snapshot among those of the next generation.
 */
export function keepGeneration(dataDir: string, clusterId: number | undefined, newLogs: number): void {
  moveGeneration(dataDir, clusterId, newLogs);
  for (const folder of rewindFolders(dataDir)) if (existsSync(folder)) syncRewindFolder(folder);
}

function moveGeneration(dataDir: string, clusterId: number | undefined, newLogs: number): void {
  const end = endsOf(listRewindFiles(dataDir)).find((file) => file.clusterId === clusterId);
  if (end === undefined || (measureVolume(dataDir)?.freeBytes ?? Infinity) < 2 * newLogs * LOG_BYTES_MIN) return;
  try {
    for (let log = 0; log < end.log; log++)
      keepLog(dataDir, { clusterId: end.clusterId, shards: end.shard, logs: end.log }, log);
  } catch {
    // reason: the switch deletes the remaining files.
  }
}

function keepLog(dataDir: string, { clusterId, shards, logs }: Generation, log: number): void {
  const snapshots = [];
  for (let shard = log; shard < shards; shard += logs) {
    const folder = join(dataDir, 'snapshots', `group-${shard}`);
    for (const at of listSnapshots(folder)) snapshots.push({ shard, at, path: snapshotPath(folder, at) });
  }
  const timeMs = snapshots.reduce((latest, { path }) => Math.max(latest, statSync(path).mtimeMs), 0);
  const common = { clusterId, log, timeMs, version: 0 };
  for (const { shard, at, path } of snapshots) addRewindFile(dataDir, { ...common, kind: 'snapshot', shard, at }, path);
  const folder = join(dataDir, `log-${log}`);
  const names = namesIn(folder).filter((name) => /^[0-9a-f]{16}\.seg$/.test(name));
  for (const [i, name] of names.sort().entries()) {
    const own = { kind: 'seg', shard: 0, at: Number.parseInt(name, 16), version: Math.min(i, 1) } as const;
    addRewindFile(dataDir, { ...common, ...own }, join(folder, name));
  }
}
