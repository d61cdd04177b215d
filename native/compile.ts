/** The sources, headers and flags that build.ts and binaries.ts share. */
import { existsSync, readdirSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';

/** The C++ compiler flags that are used on every system and with every compiler. */
export const FLAGS: readonly string[] = [
  '-std=c++17',
  '-O3',
  '-fPIC',
  '-shared',
  '-fvisibility=hidden',
  '-fno-exceptions',
  '-DNAPI_VERSION=8',
  '-DNODE_ADDON_API_DISABLE_CPP_EXCEPTIONS',
  // Many Node-API calls fail in a worker thread that is being terminated. Without this flag, such a failure aborts the
  // whole process.
  '-DNODE_API_SWALLOW_UNTHROWABLE_EXCEPTIONS',
  '-DNODE_GYP_MODULE_NAME=synod',
  '-s',
  '-pthread',
];
/** Tells the macOS linker to leave Node.js's symbols undefined. They are resolved when the addon is loaded. */
export const DARWIN_FLAGS: readonly string[] = ['-Wl,-undefined,dynamic_lookup'];

/**
 * Matches the Linux-only files of `native/src`: the write-ahead log, the connections between processes, and the exports
 * of both. All other files are portable.
 */
const LINUX_PART = /^(log|shm|fabric|mailbox)[\\/_]|^link_exports/;

/** Returns the translation units among `files` that are compiled for a platform. */
export function unitsFor(platform: string, sources: string, files: readonly string[]): string[] {
  const units = files.filter(isUnit);
  return platform.startsWith('linux')
    ? units
    : units.filter((file) => !LINUX_PART.test(file.slice(sources.length + 1)));
}

export function isUnit(file: string): boolean {
  return file.endsWith('.cc');
}

/** Returns the include directories of Node-API and of the addon, or undefined if the packages are not installed. */
export function includeFolders(root: string): string[] | undefined {
  const require = createRequire(join(root, 'package.json'));
  try {
    return [
      dirname(require.resolve('node-addon-api/package.json')),
      join(dirname(require.resolve('node-api-headers/package.json')), 'include'),
      join(root, 'native', 'include'),
      join(root, 'native', 'src'),
    ];
  } catch {
    return undefined;
  }
}

export function listFiles(directory: string): string[] {
  if (!existsSync(directory)) return [];
  return readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
    .sort();
}
