/**
 * Records which code a machine consists of, so that every thread of a process runs the code that was opened. The code
 * is the machine's module and the files that it imports by literal relative paths. Packages and `#` aliases are
 * not followed.
 */
import { createHash } from 'node:crypto';
import { readFileSync, realpathSync, statSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join, resolve } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { SynodError } from '../../base/errors.ts';
import { moduleUrl } from '../../platform/module-url.ts';
import { relativeImports } from './relative-imports.ts';

export interface CodeFiles {
  /** The module's URL with symbolic links resolved, so that switching a link does not change the code. */
  url: string;
  /** The hash of each file by its path. The module itself comes first. */
  hashes: Record<string, string>;
}

export interface PinnedCode extends CodeFiles {
  /** The machine's kind, name, version and codec, as the opening thread saw them. */
  identity: string;
  /** Set if a test cluster runs a value: the site that the module's machine must have (origin.ts). */
  site?: string;
}

const SOURCE = /\.[cm]?[jt]sx?$/;
const TYPESCRIPT = /\.[cm]?tsx?$/;
const FOLDER = /(?:^|\/)\.{0,2}$/;

function contentOf(path: string): Buffer | undefined {
  try {
    return readFileSync(path);
  } catch {
    return undefined;
  }
}

const hashOf = (content: Buffer | undefined): string =>
  content === undefined ? '' : createHash('sha256').update(content).digest('base64');

function isFile(path: string): boolean {
  try {
    return statSync(path).isFile();
  } catch {
    return false;
  }
}

/** Returns the path that `find` gives, or '' if it throws. */
function pathOrNone(find: () => string): string {
  try {
    return find();
  } catch {
    return '';
  }
}

/** Yields the paths that an import may mean: to `import`, to `require`, and to the usual TypeScript loaders. */
function* candidatesOf(importer: string, specifier: string): Generator<string> {
  const path = resolve(dirname(importer), specifier);
  const guesses = FOLDER.test(specifier) ? [] : [path.replace(/\.([cm]?)js$/, '.$1ts'), `${path}.js`, `${path}.ts`];
  yield pathOrNone(() => fileURLToPath(new URL(specifier, pathToFileURL(importer))));
  // A loader prefers a source file to the JSON file of the same name that `require` would find.
  if (TYPESCRIPT.test(importer)) yield* guesses;
  yield pathOrNone(() => createRequire(importer).resolve(specifier));
  yield* [...guesses, join(path, 'index.ts')];
}

function fileOf(importer: string, specifier: string): string | undefined {
  for (const path of candidatesOf(importer, specifier)) if (isFile(path)) return realpathSync(path);
  return undefined;
}

/** The latest scan of each file, because that of a large bundle takes a second. */
const scans = new Map<string, { hash: string; specifiers: string[] }>();

/** Returns the files that the source file at `path` imports. */
function importsOf(path: string, content: Buffer | undefined, hash = hashOf(content)): string[] {
  if (content === undefined || !SOURCE.test(path)) return [];
  const known = scans.get(path);
  const specifiers = known?.hash === hash ? known.specifiers : relativeImports(content.toString());
  scans.set(path, { hash, specifiers });
  return specifiers.flatMap((specifier) => fileOf(path, specifier) ?? []);
}

/** Returns the folder of Synod's own modules, or undefined if they are part of a program's bundle. */
function ownFolder(): string | undefined {
  try {
    return fileURLToPath(new URL('../..', moduleUrl('src/machine/kv/machine')));
  } catch {
    return undefined;
  }
}

/** Hashes the files of the module at `href`. It finds none if that is not a file. */
export function readCode(href: string): CodeFiles {
  const given = href.startsWith('file:') ? new URL(href) : undefined;
  if (given === undefined || !isFile(fileURLToPath(given))) return { url: href, hashes: {} };
  const entry = realpathSync(fileURLToPath(given));
  const synod = ownFolder();
  const hashes: Record<string, string> = {};
  const paths = new Set([entry]);
  for (const path of paths) {
    const content = contentOf(path);
    hashes[path] = hashOf(content);
    for (const file of importsOf(path, content, hashes[path]))
      if (synod === undefined || !file.startsWith(synod)) paths.add(file);
  }
  return { url: pathToFileURL(entry).href + given.search + given.hash, hashes };
}

/** Returns a file that the module at `href` needs, and that imports this module in turn. */
export function findImportCycle(href: string): string | undefined {
  const [entry, ...others] = Object.keys(readCode(href).hashes);
  return others.find((path) => importsOf(path, contentOf(path)).includes(entry));
}

/** Returns the paths of the files that differ from the recorded ones, in their order. */
export const changedFiles = ({ hashes }: CodeFiles): string[] =>
  Object.keys(hashes).filter((path) => hashOf(contentOf(path)) !== hashes[path]);

export function codeChanged(path: string): SynodError {
  return new SynodError(
    'ERR_SYNOD_MACHINE_MODULE',
    `${path} has changed since this process loaded the machine. Restart the process to run the new code, or put the previous file back.`,
  );
}
