/**
 * Locates the modules of this package that threads and machines load by name, whether they are compiled or run as
 * TypeScript under a loader.
 */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { SynodError } from '../base/errors.ts';

/**
 * Returns the URL of a module of this package. `path` is relative to the package and has no extension, such as
 * `workers/group-worker`. Throws ERR_SYNOD_CONFIG if Synod was bundled, because the file then does not exist.
 */
export function moduleUrl(path: string): URL {
  return moduleUrlFrom(import.meta.url, path);
}

/**
 * Resolves the package module `path` relative to `here`, the URL of a module two directories below the package root. In
 * a CommonJS bundle `here` is undefined, and the function throws.
 */
export function moduleUrlFrom(here: string | undefined, path: string): URL {
  const extension = here?.endsWith('.ts') === true ? '.ts' : '.js';
  const url = here === undefined ? undefined : new URL(`../../${path}${extension}`, here);
  if (url !== undefined && existsSync(url)) return url;
  throw new SynodError(
    'ERR_SYNOD_CONFIG',
    'synod was bundled, so it cannot find the files of its worker threads. Mark it as external (esbuild ' +
      "--external:synod; webpack externals: [/^synod\\b(?!-)/] with externalsType: 'node-commonjs'; Vite ssr.external; " +
      "Next.js serverExternalPackages). A single executable must load it with createRequire(process.execPath)('synod'). " +
      'If it was not bundled, its files were removed: reinstall it.',
  );
}

/** Returns the nearest enclosing directory that has a package.json. */
export function packageRoot(): string {
  let directory = dirname(fileURLToPath(import.meta.url));
  while (!existsSync(join(directory, 'package.json')) && dirname(directory) !== directory)
    directory = dirname(directory);
  return directory;
}
