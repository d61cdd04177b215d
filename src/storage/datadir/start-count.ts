/**
 * Counts the starts of an in-process cluster without rewriting its JSON files. Development tools such as nodemon restart
 * a program whenever a `*.json` file changes, so a start that changed one would never be the last.
 *
 * The JSON file records only the first start. Later ones go to the file `starts` beside it, and the higher count holds.
 */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { readJson, writeDurably } from './files.ts';

/** The count belongs to one cluster id, because resharding makes a new cluster that counts from 0. */
interface StartsFile {
  clusterId: number;
  starts: number;
}

type Counted<Field extends string> = { clusterId: number } & Record<Field, number>;

const startsPath = (path: string): string => join(dirname(path), 'starts');

/** Reads the JSON file at `path`, with the current count in `field`. */
export function readCounted<T extends Counted<Field>, Field extends string>(path: string, field: Field): T {
  const file = readJson<T>(path);
  const later = existsSync(startsPath(path)) ? readJson<StartsFile>(startsPath(path)) : undefined;
  return later?.clusterId === file.clusterId ? { ...file, [field]: Math.max(file[field], later.starts) } : file;
}

/** Stores `content`, whose count is in `field`. The JSON file is written only if something else has changed. */
export function writeCounted<Field extends string>(path: string, field: Field, content: Counted<Field>): void {
  const starts = content[field];
  const before = existsSync(path) ? readJson<Counted<Field>>(path) : undefined;
  const file = { ...content, [field]: Math.min(starts, before?.[field] || starts) };
  if (JSON.stringify(file) !== JSON.stringify(before)) writeDurably(dirname(path), path, file);
  if (file[field] < starts || existsSync(startsPath(path)))
    writeDurably(dirname(path), startsPath(path), { clusterId: content.clusterId, starts } satisfies StartsFile);
}
