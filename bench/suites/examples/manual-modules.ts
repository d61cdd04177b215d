/** Turns code blocks of the manual into modules, so that the benchmark runs exactly what the manual shows. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { transformSync } from 'esbuild';

const DOCS = new URL('../../../../src/docs/', import.meta.url);
const SYNOD = new URL('../../../src/index.js', import.meta.url).href;

/** Compiles the block of `page` whose first comment names `file` into `directory`, and returns the module's URL. */
export function saveExample(directory: string, page: string, file: string): string {
  const blocks = readFileSync(new URL(page, DOCS), 'utf8').split(/^```\w*\n/m);
  const block = blocks.find((text) => text.startsWith(`// ${file}\n`));
  if (block === undefined) throw new Error(`${page} has no example named ${file}.`);
  const source = block.replaceAll("'synod'", JSON.stringify(SYNOD)).replaceAll(".ts'", ".mjs'");
  const path = join(directory, file.replace(/\.ts$/, '.mjs'));
  writeFileSync(path, transformSync(source, { loader: 'ts' }).code);
  return pathToFileURL(path).href;
}
