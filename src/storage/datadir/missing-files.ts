/**
 * Notices missing files that no single WAL or snapshot can reveal: the first snapshots after a restore or a resharding,
 * which no log mentions yet, and segments of too many replicas.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { SynodError } from '../../base/errors.ts';
import type { GroupId } from '../../base/types.ts';
import { listSnapshots } from '../snapshot/file-store.ts';
import { findMissingSegment } from '../wal/missing-segment.ts';
import { COPY_AGAIN } from '../wal/recovery.ts';
import { FileSegmentReader } from '../wal/segment-reader.ts';
import { baseBefore, findShortfall } from '../wal/shortfall.ts';
import { readExpectedLog } from './expected-log.ts';
import { wasRestored } from './restored-directory.ts';
import { readNodeJson } from './stored-formats.ts';

/** True if the node has built its shards in a resharding, or is the member that supplies a restored state. */
export function nodeBeginsWithSnapshots(directory: string): boolean {
  const { isResharded, nodeId, memberIds } = readNodeJson(join(directory, 'node.json'));
  return isResharded === true || (wasRestored(directory) && nodeId === Math.min(...memberIds));
}

/** Throws ERR_SYNOD_SNAPSHOT_DAMAGED if the shard, whose history begins with a snapshot, has none under `snapshots`. */
export function checkFirstSnapshot(snapshots: string, shard: GroupId): void {
  const folder = join(snapshots, `group-${shard}`);
  if (listSnapshots(folder).length > 0) return;
  throw new SynodError(
    'ERR_SYNOD_SNAPSHOT_DAMAGED',
    `Shard ${shard} was restored or resharded, but ${folder} has no intact snapshot. Put the file back, or restore a backup into a new directory.`,
  );
}

/**
 * Throws ERR_SYNOD_LOG_DAMAGED if so many replicas lack a part of one WAL that the others cannot supply it. It runs
 * before any replica records its loss, so putting the files back still helps.
 */
export function checkLogFiles(dataDirs: readonly string[], logs: number): void {
  // Each of two replicas has every acknowledged command.
  const tolerated = dataDirs.length === 2 ? 1 : Math.floor((dataDirs.length - 1) / 2);
  for (let log = 0; log < logs; log++) {
    const short = dataDirs.flatMap((dataDir) => findShortSegment(join(dataDir, `log-${log}`)) ?? []);
    if (short.length <= tolerated) continue;
    throw new SynodError(
      'ERR_SYNOD_LOG_DAMAGED',
      `Acknowledged commands may be lost, because these files are missing or were shortened: ${short.join(', ')}. Nothing was changed. Put them back, or restore a copy or a backup into an empty directory. ${COPY_AGAIN}`,
    );
  }
}

function findShortSegment(directory: string): string | undefined {
  if (!existsSync(directory)) return undefined;
  const { end: reached = 0, closedAt, identity } = readExpectedLog(directory);
  const reader = new FileSegmentReader(directory);
  try {
    const end = Math.max(reader.extent(), reached);
    const isShort = findShortfall(reader, reader.list().at(-1), end) !== undefined;
    return isShort ? reader.nameOf(baseBefore(end)) : findMissingSegment(reader, identity, closedAt);
  } finally {
    reader.close();
  }
}
