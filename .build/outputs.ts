/** Reads the compiler's output, and keeps its copy in dist up to date. */
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

const OUTPUT = /\.(?:js|d\.ts)$/;

/** The content of each file by its relative path, or undefined for a file that must not exist. */
export type Outputs = Map<string, Buffer | undefined>;

/** Reads the output in `compiled`. The compiler keeps the output of deleted sources, so they are looked up in `root`. */
export function readOutputs(root: string, compiled: string, declarations: ReadonlySet<string>): Outputs {
  const outputs: Outputs = new Map();
  for (const name of readdirSync(compiled, { recursive: true, encoding: 'utf8' }).sort()) {
    if (!OUTPUT.test(name)) continue;
    const file = join(compiled, name);
    const isWanted = name.endsWith('.js')
      ? existsSync(join(root, name.replace(OUTPUT, '.ts')))
      : declarations.has(file);
    outputs.set(name.replaceAll('\\', '/'), isWanted ? readFileSync(file) : undefined);
  }
  return outputs;
}

/** Hashes everything on which the bundle depends: the product, the bundler and the pinned dependencies. */
export function hashBundleInputs(root: string, outputs: Outputs): string {
  const hash = createHash('sha256').update(readFileSync(join(root, 'package.json')));
  for (const [name, content] of outputs)
    if (content !== undefined && /^(?:src|workers|\.build)\//.test(name)) hash.update(`\0${name}\0`).update(content);
  return hash.digest('hex');
}

/** Compares contents, not times, because a plain `tsc` also writes to `dist`. */
export function writeOutputs(dist: string, outputs: Outputs): void {
  for (const [name, content] of outputs) {
    const file = join(dist, name);
    if (content === undefined) {
      if (existsSync(file)) rmSync(file);
    } else if (!hasContent(file, content)) {
      mkdirSync(dirname(file), { recursive: true });
      writeFileSync(file, content);
    }
  }
}

export function hasContent(file: string, content: Buffer): boolean {
  return existsSync(file) && readFileSync(file).equals(content);
}
