/**
 * Makes dist from the compiler's output in .compiled, and bundles every thread and entry point into a few files in
 * dist/joined. A thread takes three times as long to load 130 modules as to load the same code from a bundle.
 *
 *   .compiled/workers/group-worker.js ── esbuild ──▶ dist/joined/workers/group-worker.js, and shared chunks
 *                                                         ▲ `export * from`
 *                                                    dist/workers/group-worker.js
 *   .compiled/<any other module>      ─── copy ────▶ dist/<that module>
 *
 * This is part of `npm run build`. It never changes .compiled, so the compiler can work incrementally there. A plain
 * `tsc` writes unbundled entries to dist, so it cannot leave a stale bundle in use either.
 */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { build } from 'esbuild';
import { inBlockScope } from './block-scope.ts';
import { inlineCommander } from './commander-package.ts';
import { withoutDocComments } from './comments.ts';
import { inlineConstants } from './constants.ts';
import { findUsedDeclarations } from './declarations.ts';
import { COMMAND, ENTRIES, MACHINES } from './entries.ts';
import { shipLua } from './lua-package.ts';
import { hasContent, hashBundleInputs, readOutputs, writeOutputs } from './outputs.ts';
import { TRACED, tracedReference, tracedSource } from './traced.ts';

const root = dirname(import.meta.dirname);
const compiled = join(root, '.compiled');
const dist = join(root, 'dist');
const joined = join(dist, 'joined');
const constants = inlineConstants();

async function bundle(entries: readonly string[]): Promise<void> {
  const { metafile } = await build({
    absWorkingDir: compiled,
    entryPoints: entries.map((entry) => `${entry}.js`),
    outbase: compiled,
    outdir: joined,
    // Some modules find the package's files by a path relative to their own location, so the shared chunks must be at
    // the same directory depth as those modules.
    chunkNames: 'src/parts/[hash]',
    bundle: true,
    splitting: true,
    format: 'esm',
    platform: 'node',
    target: 'node26',
    // The input is JavaScript already, and esbuild does not know the `target` of tsconfig.json.
    tsconfigRaw: {},
    packages: 'external',
    ignoreAnnotations: true,
    legalComments: 'none',
    // Replace the global timers and `process.nextTick` with ones that a test's fake timers do not affect.
    inject: ['./src/platform/real-timers.js'],
    define: { 'process.nextTick': 'nextTick' },
    alias: { 'node:timers/promises': './src/platform/real-timer-promises.js' },
    plugins: [shipLua(joined), inlineCommander(joined), constants],
    logLevel: 'warning',
    metafile: true,
  });
  for (const path of Object.keys(metafile.outputs).map((output) => join(compiled, output)))
    writeFileSync(path, inBlockScope(withoutDocComments(readFileSync(path, 'utf8'))));
}

/** Returns the source of the stub that replaces an entry module and forwards to that module's bundle. */
function linkOf(entry: string): string {
  const folder = relative(dirname(join(dist, entry)), joined).replaceAll('\\', '/');
  const link = `${entry === COMMAND ? '#!/usr/bin/env node\nimport' : 'export * from'} '${folder}/${entry}.js';\n`;
  return link + tracedReference(entry, folder);
}

const publicEntries = ENTRIES.filter((entry) => entry.startsWith('src/'));
const outputs = readOutputs(root, compiled, findUsedDeclarations(compiled, publicEntries));
const hash = Buffer.from(hashBundleInputs(root, outputs));
const hashFile = join(joined, 'inputs.sha256');
if (!hasContent(hashFile, hash)) {
  rmSync(joined, { recursive: true, force: true });
  await bundle([...ENTRIES.filter((entry) => entry !== COMMAND), ...MACHINES]);
  // The CLI is bundled separately, because its lazy imports would split the other entry points into many chunks.
  await bundle([COMMAND]);
  const { dependencies = {} } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  writeFileSync(join(joined, TRACED), tracedSource(Object.keys(dependencies)));
  writeFileSync(hashFile, hash);
}
for (const entry of ENTRIES) outputs.set(`${entry}.js`, Buffer.from(linkOf(entry)));
writeOutputs(dist, outputs);
