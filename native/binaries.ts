/**
 * Cross-compiles the addon for every supported system on one Linux machine with zig, from native/src to
 * prebuilds/<system>-<processor>.node.
 *
 *   npm run binaries                  all targets; the first build of each takes a minute for zig's C++ library
 *   npm run binaries -- linux-arm64   only the named targets
 *
 * This is part of publishing, not of `npm run build`, and it installs zig with micromamba. Windows and macOS get only
 * the portable part of the addon.
 */
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { dirname, join, relative } from 'node:path';
import { packageRoot } from '../src/platform/module-url.ts';
import { DARWIN_FLAGS, FLAGS, includeFolders, listFiles, unitsFor } from './compile.ts';
import { installCached } from './conda-forge.ts';

const ZIG = 'zig=0.13.0';
/** Maps the name of each prebuilt addon file to the zig target for which it is compiled. `linux` means glibc. */
const TARGETS: Readonly<Record<string, string>> = {
  'linux-x64': 'x86_64-linux-gnu.2.28',
  'linux-arm64': 'aarch64-linux-gnu.2.28',
  'linuxmusl-x64': 'x86_64-linux-musl',
  'linuxmusl-arm64': 'aarch64-linux-musl',
  'darwin-x64': 'x86_64-macos.11.0',
  'darwin-arm64': 'aarch64-macos.11.0',
  'win32-x64': 'x86_64-windows-gnu',
  'win32-arm64': 'aarch64-windows-gnu',
};
/**
 * A module definition from which the build generates the import library for the Windows function WaitOnAddress and its
 * wake functions, because zig does not ship that library.
 */
const SYNCH = `LIBRARY api-ms-win-core-synch-l1-2-0.dll
EXPORTS
WaitOnAddress
WakeByAddressSingle
WakeByAddressAll
`;
/**
 * A stub that replaces libc++'s name demangler, which is needed only to print the type of an uncaught exception. The
 * addon throws no exceptions, and the real demangler would be a fifth of each binary.
 */
const NO_DEMANGLER = `extern "C" char* __cxa_demangle(const char*, char*, decltype(sizeof 0)*, int* status) {
  if (status != nullptr) *status = -1;
  return nullptr;
}
`;

function main(): void {
  const root = packageRoot();
  const asked = process.argv.slice(2);
  const unknown = asked.find((name) => !Object.hasOwn(TARGETS, name));
  if (unknown !== undefined) {
    console.error(`Unknown target '${unknown}': expected one of ${Object.keys(TARGETS).join(', ')}`);
    process.exitCode = 2;
    return;
  }
  const work = mkdtempSync(join(tmpdir(), 'synod-binaries-'));
  try {
    mkdirSync(join(root, 'prebuilds'), { recursive: true });
    for (const name of asked.length === 0 ? Object.keys(TARGETS) : asked) compile(root, work, name);
  } finally {
    rmSync(work, { recursive: true });
  }
}

function compile(root: string, work: string, name: string): void {
  const startedMs = Date.now();
  const includes = includeFolders(root);
  if (includes === undefined) throw new Error('node-addon-api is not installed. Run npm ci.');
  const sources = join(root, 'native', 'src');
  const made = join(root, 'prebuilds', `${name}.tmp`);
  zig(root, [
    'c++',
    '-target',
    TARGETS[name],
    ...FLAGS,
    ...includes.map((folder) => `-I${folder}`),
    ...unitsFor(name, sources, listFiles(sources)),
    ...ownFlags(name, work),
    // The output path is relative because on macOS it is embedded as the library's name, which must not reveal the
    // build directory.
    '-o',
    relative(root, made),
  ]);
  const target = join(root, 'prebuilds', `${name}.node`);
  renameSync(made, target);
  const seconds = ((Date.now() - startedMs) / 1000).toFixed(0);
  console.log(`${name}.node: ${statSync(target).size} bytes in ${seconds} s`);
}

function ownFlags(name: string, work: string): string[] {
  const demangler = join(work, 'demangler.cc');
  writeFileSync(demangler, NO_DEMANGLER);
  if (name.startsWith('darwin')) return [demangler, ...DARWIN_FLAGS];
  if (!name.startsWith('win32')) return [demangler];
  const pointers = join(work, 'node-api.cc');
  const [definition, library] = [join(work, 'synch.def'), join(work, `${name}.a`)];
  writeFileSync(pointers, nodeApiPointers());
  writeFileSync(definition, SYNCH);
  zig(work, ['dlltool', '-m', name.endsWith('arm64') ? 'arm64' : 'i386:x86-64', '-d', definition, '-l', library]);
  return [demangler, '-DNAPI_EXTERN=__declspec(dllimport)', pointers, library];
}

/**
 * Generates code that looks up the Node-API functions in the running executable. Importing them by name would fail in a
 * program that is not called node.exe, such as Electron.
 */
function nodeApiPointers(): string {
  const require = createRequire(import.meta.url);
  const definitions = join(dirname(require.resolve('node-api-headers/package.json')), 'def');
  const text = ['js_native_api.def', 'node_api.def'].map((file) => readFileSync(join(definitions, file), 'utf8'));
  const names = [...new Set(text.join('\n').match(/^(napi|node_api)_\w+/gm))];
  return [
    '#include <windows.h>',
    ...names.map((name) => `extern "C" FARPROC __imp_${name}; FARPROC __imp_${name} = nullptr;`),
    '__attribute__((constructor(101))) static void findNodeApi() {',
    '  const HMODULE program = GetModuleHandleW(nullptr);',
    ...names.map((name) => `  __imp_${name} = GetProcAddress(program, "${name}");`),
    '}',
    '',
  ].join('\n');
}

function zig(folder: string, args: string[]): void {
  const { status, error, stderr } = spawnSync(join(installCached([ZIG]), 'zig'), args, {
    cwd: folder,
    encoding: 'utf8',
    stdio: ['ignore', 'inherit', 'pipe'],
  });
  if (error !== undefined) throw error;
  if (status !== 0) throw new Error(`zig ${args.slice(0, 3).join(' ')} failed:\n${stderr}`);
}

main();
