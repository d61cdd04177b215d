/** The ways in which one file of a stopped data directory can be lost or damaged. */
import { type Disk, SimFile } from '../system/disk.ts';

export function contentsOf(file: SimFile): Buffer {
  const bytes = Buffer.alloc(Math.min(file.contents.size, 4096 * file.contents.pages.length));
  file.read(bytes, 0);
  return bytes;
}

/** Returns the offset of a byte in use, at this share of all of them. Most of a segment is zeros. */
function usedByte(file: SimFile, share: number): number {
  const used: number[] = [];
  const bytes = contentsOf(file);
  for (let at = 0; at < bytes.length; at++) if (bytes[at] !== 0) used.push(at);
  return used[Math.floor(share * (used.length - 1))] ?? 0;
}

function flip(file: SimFile, share: number): void {
  const at = usedByte(file, share);
  file.write(Uint8Array.of(contentsOf(file)[at] ^ 1), at);
}

const CHANGES = {
  emptied: (file: SimFile): void => file.truncate(0),
  shortened: (file: SimFile): void => file.truncate(usedByte(file, 0.5)),
  'damaged at its start': (file: SimFile): void => flip(file, 0),
  'damaged in the middle': (file: SimFile): void => flip(file, 0.5),
  'damaged at its end': (file: SimFile): void => flip(file, 1),
};

export type Mishap = 'deleted' | keyof typeof CHANGES;
export const MISHAPS = ['deleted', ...Object.keys(CHANGES)] as readonly Mishap[];

/** Does nothing if the disk has no such file. */
export function inflict(disk: Disk, path: string, mishap: Mishap): void {
  const file = disk.find(path);
  if (!(file instanceof SimFile)) return;
  if (mishap === 'deleted') disk.put(path, undefined);
  else CHANGES[mishap](file);
  disk.sync(file);
}

export function filesBelow(disk: Disk, path: string): string[] {
  const entry = disk.get(path);
  return entry instanceof SimFile
    ? [path]
    : [...entry.keys()].sort().flatMap((name) => filesBelow(disk, `${path}/${name}`));
}
