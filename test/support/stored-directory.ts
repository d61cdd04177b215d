/**
 * Packs a data directory into one small file, for tests that open data from an earlier version. The trailing zeros of
 * segments are omitted.
 *
 *   brotli( length of the list (4 bytes) │ list: path, size, bytes kept │ the kept bytes of each file )
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { brotliCompressSync, brotliDecompressSync } from 'node:zlib';

interface StoredFile {
  path: string;
  size: number;
  kept: number;
}

export function packDirectory(directory: string): Buffer {
  const files: StoredFile[] = [];
  const parts: Uint8Array[] = [];
  for (const path of (readdirSync(directory, { recursive: true }) as string[]).sort()) {
    if (!statSync(join(directory, path)).isFile()) continue;
    const bytes = readFileSync(join(directory, path));
    const kept = bytes.findLastIndex((byte) => byte !== 0) + 1;
    files.push({ path, size: bytes.length, kept });
    parts.push(bytes.subarray(0, kept));
  }
  const list = Buffer.from(JSON.stringify(files));
  const head = Buffer.alloc(4);
  head.writeUInt32LE(list.length);
  return brotliCompressSync(Buffer.concat([head, list, ...parts]));
}

export function unpackDirectory(packed: Uint8Array, directory: string): void {
  const bytes = brotliDecompressSync(packed);
  let at = 4 + bytes.readUInt32LE(0);
  for (const { path, size, kept } of JSON.parse(bytes.toString('utf8', 4, at)) as StoredFile[]) {
    const target = join(directory, path);
    mkdirSync(dirname(target), { recursive: true });
    writeFileSync(target, bytes.subarray(at, at + kept));
    truncateSync(target, size);
    at += kept;
  }
}

/** Unpacks a fixture from an earlier release. It works both from the sources and from the build output. */
export function unpackFixture(name: string, directory: string): void {
  const beside = new URL(`../fixtures/${name}`, import.meta.url);
  const source = existsSync(beside) ? beside : new URL(`../../../test/fixtures/${name}`, import.meta.url);
  unpackDirectory(readFileSync(fileURLToPath(source)), directory);
}
