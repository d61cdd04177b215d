/** Decides whether a new backup makes the file at its path obsolete. */
import { closeSync, openSync, readSync, statSync } from 'node:fs';
import { type BackupHead, type BackupPart, contentOf, LINE_BYTES_MAX } from './format.ts';

/**
 * True if `path` is missing or empty, or is a backup of the same cluster in which no shard is ahead of `backup`. A cluster
 * that has started on an empty volume has another id or earlier slots.
 */
export function supersedes(backup: string, path: string): boolean {
  if (!statSync(path, { throwIfNoEntry: false })?.size) return true;
  const [next, old] = [positionOf(backup), positionOf(path)];
  if (next === undefined || old?.clusterId !== next.clusterId) return false;
  return old.slots.every((slot, shard) => slot <= next.slots[shard]);
}

/** Reads only the lines between the snapshots. Returns undefined unless the file is a backup that has all of them. */
function positionOf(path: string): { clusterId: number; slots: number[] } | undefined {
  const bytes = Buffer.alloc(LINE_BYTES_MAX);
  let file: number | undefined;
  let at = 0;
  function line<Content>(): Content {
    const end = bytes.subarray(0, readSync(file as number, bytes, 0, bytes.length, at)).indexOf('\n');
    at += end + 1;
    return contentOf(bytes.subarray(0, Math.max(0, end))) as Content;
  }
  try {
    file = openSync(path, 'r');
    const { clusterId, shards } = line<BackupHead>();
    const slots: number[] = [];
    while (slots.length < shards) {
      at += 1;
      const part = line<BackupPart>();
      slots.push(part.slot);
      at += part.bytes;
    }
    return { clusterId, slots };
  } catch {
    // reason: a file that cannot be read as a backup is not known to be obsolete.
    return undefined;
  } finally {
    if (file !== undefined) closeSync(file);
  }
}
