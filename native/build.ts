/**
 * Compiles the addon with only a C++17 compiler, from native/src to native/build/<system>-<arch>.node.
 *
 *   sources ── one compiler per CPU ──▶ dist/native/objects (shared by all targets) ── link ──▶ target
 *
 *   --double   the same sources over the test device in test/native/double → dist/test/native/double.node
 *   --bare     the baselines of the benchmarks, from bench/floors/bare → dist/bench/floors/bare.node
 *
 * This is part of `npm run build`, and prints one line with the result. It fails the build only if NATIVE=required,
 * because the TypeScript fallbacks are used if there is no addon. It runs from dist/native and finds the package by the
 * nearest package.json.
 */
import { execFile, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, statSync, utimesSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { basename, dirname, join, relative } from 'node:path';
import { packageRoot } from '../src/platform/module-url.ts';
import { ADDON_NAME } from '../src/platform/os.ts';
import { DARWIN_FLAGS, FLAGS, includeFolders, isUnit, listFiles, unitsFor } from './compile.ts';

/** Only CI rejects warnings, because a user's newer compiler may find new ones. */
const WARNINGS = process.env['NATIVE_WARNINGS'] === 'error' ? ['-Wall', '-Wextra', '-Werror'] : [];

async function main(): Promise<void> {
  const root = packageRoot();
  const outcome = await buildAddon(chosenBuild(root, process.argv));
  console.log(`native addon: ${outcome.text}`);
  if (!outcome.isUsable && process.env['NATIVE'] === 'required') process.exitCode = 1;
}

interface Build {
  root: string;
  target: string;
  /** `units` are the files to compile, and `inputs` the other files on which the target depends. */
  units: string[];
  inputs: string[];
  flags: string[];
}

function chosenBuild(root: string, args: readonly string[]): Build {
  const folder = join(root, 'native', 'src');
  const sources = listFiles(folder);
  const headers = [...listFiles(join(root, 'native', 'include')), ...sources];
  const units = unitsFor(process.platform, folder, sources);
  if (args.includes('--double')) return doubleOf(root, units, headers);
  if (args.includes('--bare')) return bareOf(root, units, headers);
  const target = join(root, 'native', 'build', ADDON_NAME);
  return { root, target, units, inputs: headers, flags: process.platform === 'darwin' ? [...DARWIN_FLAGS] : [] };
}

/**
 * Describes the build of the addon for tests. The linker redirects the calls listed in wraps.txt to a fake file system
 * (the test double), so the addon's sources need no changes.
 */
function doubleOf(root: string, units: string[], headers: string[]): Build {
  const files = listFiles(join(root, 'test', 'native', 'double'));
  const wraps = readFileSync(join(root, 'test', 'native', 'double', 'wraps.txt'), 'utf8')
    .trimEnd()
    .split('\n');
  return {
    root,
    target: join(root, 'dist', 'test', 'native', 'double.node'),
    units: [...units, ...files.filter(isUnit)],
    inputs: [...headers, ...files],
    flags: wraps.map((name) => `-Wl,--wrap=${name}`),
  };
}

function bareOf(root: string, units: string[], headers: string[]): Build {
  const shared = units.filter((file) => ['uring.cc', 'persist.cc'].includes(basename(file)));
  const own = listFiles(join(root, 'bench', 'floors', 'bare')).filter(isUnit);
  const target = join(root, 'dist', 'bench', 'floors', 'bare.node');
  return { root, target, units: [...shared, ...own], inputs: [...headers, ...own], flags: [] };
}

async function buildAddon({ root, target, units, inputs, flags }: Build): Promise<{ isUsable: boolean; text: string }> {
  if (units.length === 0) return { isUsable: false, text: 'no sources; using the slower TypeScript fallbacks' };
  const name = basename(target);
  const program = ['build.ts', 'compile.ts'].map((file) => join(root, 'native', file));
  if (isNewer(target, [...inputs, ...program])) return { isUsable: true, text: `${name} is up to date` };

  const includes = includeFolders(root);
  if (includes === undefined)
    return { isUsable: false, text: 'node-addon-api is not installed; using the slower TypeScript fallbacks' };
  const compiler = findCompiler();
  const startedMs = Date.now();
  let errors = '';
  if (compiler !== undefined) {
    const headers = [...inputs.filter((file) => !isUnit(file)), ...program];
    const objects = units.map((unit) =>
      join(root, 'dist/native/objects', `${relative(root, unit).replace(/\W/g, '_')}.o`),
    );
    const missing = units.flatMap((unit, i) =>
      isNewer(objects[i], [unit, ...headers]) ? [] : [{ unit, object: objects[i] }],
    );
    const folders = includes.map((path) => `-I${path}`);
    errors = await eachProcessor(missing, ({ unit, object }) =>
      make(compiler, object, [...folders, ...WARNINGS, '-c', unit]),
    );
    if (errors === '') errors = await make(compiler, target, [...flags, ...objects]);
  }
  if (compiler === undefined || errors !== '') {
    rmSync(target, { force: true }); // having no addon is safer than loading an outdated one
    const reason = compiler === undefined ? 'no compiler' : `${compiler} failed`;
    return { isUsable: false, text: `${reason}; using the slower TypeScript fallbacks${errors}` };
  }
  const seconds = ((Date.now() - startedMs) / 1000).toFixed(1);
  return { isUsable: true, text: `built ${name} with ${compiler} in ${seconds} s` };
}

/** Returns the first compiler that can be started. */
function findCompiler(): string | undefined {
  const known = [process.env['CXX'], 'c++', 'g++', 'clang++'].filter((name) => name !== undefined && name !== '');
  return known.find((name) => spawnSync(name as string, ['--version'], { stdio: 'ignore' }).error === undefined);
}

/**
 * Calls `run` for the items, with one call per CPU at a time. A call fails by returning its error output, after which
 * no more items are started. Returns that output, or '' if all calls succeed.
 */
async function eachProcessor<Item>(items: Item[], run: (item: Item) => Promise<string>): Promise<string> {
  let errors = '';
  const work = async (): Promise<void> => {
    for (let item = items.shift(); item !== undefined && errors === ''; item = items.shift()) {
      const said = await run(item);
      if (said !== '') errors = said;
    }
  };
  await Promise.all(Array.from({ length: availableParallelism() }, work));
  return errors;
}

/**
 * Compiles to a temporary file and renames it, so that no process sees a partial target. Returns the compiler's output
 * if it fails.
 */
function make(compiler: string, target: string, args: readonly string[]): Promise<string> {
  const temporary = `${target}.${process.pid}`;
  const startedAt = new Date();
  mkdirSync(dirname(target), { recursive: true });
  return new Promise((resolve) => {
    execFile(compiler, [...FLAGS, '-o', temporary, ...args], (error, _output, said) => {
      if (error !== null) {
        rmSync(temporary, { force: true });
        resolve(`\n${said || error.message}`);
        return;
      }
      utimesSync(temporary, startedAt, startedAt); // so that a source edited during the build triggers a rebuild
      renameSync(temporary, target);
      resolve('');
    });
  });
}

function isNewer(target: string, inputs: string[]): boolean {
  if (!existsSync(target)) return false;
  const builtMs = statSync(target).mtimeMs;
  return inputs.every((file) => !existsSync(file) || statSync(file).mtimeMs <= builtMs);
}

await main();
