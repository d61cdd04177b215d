/** Deletes the type declarations that no public module refers to. They would be a quarter of the installed package. */
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';

const RELATIVE_IMPORT = /(?:from |import ?\(?)['"](\.[^'"]*)\.[jt]s['"]/g;

/** `entries` are relative to `dist`, and have no extension. */
export function pruneDeclarations(dist: string, entries: readonly string[]): void {
  const used = new Set(entries.map((entry) => join(dist, `${entry}.d.ts`)));
  for (const file of used) {
    const text = existsSync(file) ? readFileSync(file, 'utf8') : '';
    for (const [, path] of text.matchAll(RELATIVE_IMPORT)) used.add(join(dirname(file), `${path}.d.ts`));
  }
  for (const name of readdirSync(join(dist, 'src'), { recursive: true, encoding: 'utf8' })) {
    const file = join(dist, 'src', name);
    if (name.endsWith('.d.ts') && !used.has(file)) rmSync(file);
  }
}
