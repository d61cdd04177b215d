/** Finds the type declarations that public modules refer to. The others would be a quarter of the installed package. */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

const RELATIVE_IMPORT = /(?:from |import ?\(?)['"](\.[^'"]*)\.[jt]s['"]/g;

/** `entries` are relative to `compiled`, and have no extension. */
export function findUsedDeclarations(compiled: string, entries: readonly string[]): Set<string> {
  const used = new Set(entries.map((entry) => join(compiled, `${entry}.d.ts`)));
  for (const file of used) {
    const text = existsSync(file) ? readFileSync(file, 'utf8') : '';
    for (const [, path] of text.matchAll(RELATIVE_IMPORT)) used.add(join(dirname(file), `${path}.d.ts`));
  }
  return used;
}
