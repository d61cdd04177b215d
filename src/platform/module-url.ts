/**
 * Where a module of this package is, for threads and machines that are loaded by name: compiled, or as source under a loader that takes types.
 */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { SynodError } from '../base/errors.ts';

/** `path` from the package's folder, without extension: `workers/group-worker`. Throws ERR_SYNOD_CONFIG inside a bundle, which has no such files. */
export function moduleUrl(path: string): URL {
  return moduleUrlFrom(import.meta.url, path);
}

/** `here` is a module two folders below the package's; bundles that are no ES modules have none. */
export function moduleUrlFrom(here: string | undefined, path: string): URL {
  const extension = here?.endsWith('.ts') === true ? '.ts' : '.js';
  const url = here === undefined ? undefined : new URL(`../../${path}${extension}`, here);
  if (url !== undefined && existsSync(url)) return url;
  throw new SynodError(
    'ERR_SYNOD_CONFIG',
    "synod was bundled, and its threads do not find their files: leave it external (esbuild --external:synod; webpack externals: { synod: 'node-commonjs synod' }; Vite ssr.external; Next.js serverExternalPackages).",
  );
}

/** The package's folder: the nearest above that has a package.json. */
export function packageRoot(): string {
  let directory = dirname(fileURLToPath(import.meta.url));
  while (!existsSync(join(directory, 'package.json')) && dirname(directory) !== directory)
    directory = dirname(directory);
  return directory;
}
