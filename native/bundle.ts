/**
 * Joins the modules of every thread and entry point into a few files: to load 130 modules takes a thread three times as long as to load what stands in
 * them. dist/{src,workers} → dist/joined.
 *
 *   dist/workers/group-worker.js ── esbuild ──▶ dist/joined/workers/group-worker.js, and parts that several entries share
 *              ▲                                            │
 *              └────────── becomes `export * from` ◀────────┘
 *
 * Part of `npm run build`, after tsc. Whoever runs tsc alone has whole modules again, and never an old bundle.
 */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { inlineConstants } from './constants.ts';
import { COMMAND, ENTRIES, MACHINES } from './entries.ts';

const dist = join(dirname(fileURLToPath(import.meta.url)), '..');
const joined = join(dist, 'joined');
const constants = inlineConstants();

async function bundle(entries: readonly string[]): Promise<void> {
  await build({
    absWorkingDir: dist,
    entryPoints: entries.map((entry) => `${entry}.js`),
    outbase: dist,
    outdir: joined,
    // As deep as the modules that ask where the package's files are.
    chunkNames: 'src/parts/[hash]',
    bundle: true,
    splitting: true,
    format: 'esm',
    platform: 'node',
    target: 'node20',
    packages: 'external',
    ignoreAnnotations: true,
    legalComments: 'none',
    plugins: [constants],
    logLevel: 'warning',
  });
}

/** What stands in an entry's place. */
function linkOf(entry: string): string {
  const target = relative(dirname(join(dist, entry)), join(joined, entry)).replaceAll('\\', '/');
  return `${entry === COMMAND ? '#!/usr/bin/env node\nimport' : 'export * from'} '${target}.js';\n`;
}

if (readFileSync(join(dist, `${COMMAND}.js`), 'utf8') !== linkOf(COMMAND)) {
  rmSync(joined, { recursive: true, force: true });
  await bundle([...ENTRIES.filter((entry) => entry !== COMMAND), ...MACHINES]);
  // Apart: what it loads on demand would split the others into many parts.
  await bundle([COMMAND]);
  for (const entry of ENTRIES) writeFileSync(join(dist, `${entry}.js`), linkOf(entry));
}
