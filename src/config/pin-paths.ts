/**
 * Fixes what the paths in the settings mean when the engine opens. They are used again for as long as it runs, and the
 * process may change its working directory meanwhile, or a deployment may switch a link such as `current`.
 */
import { realpathSync } from 'node:fs';
import { basename, dirname, join, resolve, sep } from 'node:path';
import { SynodError } from '../base/errors.ts';
import type { CommonConfig, NodeConfig, TlsFiles } from './types.ts';

/** Makes the data directory's path absolute, and resolves its links. Throws like `refuseDisposable`. */
export function pinDirectory<C extends CommonConfig>(config: Readonly<C>): Readonly<C> {
  if (config.directory === undefined) return config;
  if (config.durability !== 'memory') refuseDisposable(config.directory);
  return Object.freeze({ ...config, directory: withoutLinks(resolve(config.directory)) });
}

/** Also makes the paths of the watched files absolute. Their links stay, because switching one renews the file. */
export function pinNodePaths(config: Readonly<NodeConfig>): Readonly<NodeConfig> {
  const { tls, client } = config;
  return Object.freeze({
    ...pinDirectory(config),
    ...(tls && { tls: absoluteFiles(tls) }),
    client: Object.freeze({ ...client, ...(client.access && { access: resolve(client.access) }) }),
  });
}

/** The folders that a tool deletes as a whole, and the step in which it does. */
const DELETED_BY = new Map([
  ['.next', 'the next build'],
  ['.output', 'the next build'],
  ['node_modules', 'reinstalling the packages'],
]);

/** Throws ERR_SYNOD_CONFIG if a data directory is inside a folder that a build tool or package manager deletes. */
export function refuseDisposable(directory: string): void {
  const path = withoutLinks(resolve(directory));
  const folder = path.split(sep).find((name) => DELETED_BY.has(name));
  if (folder === undefined) return;
  throw new SynodError(
    'ERR_SYNOD_CONFIG',
    `The data directory ${path} is inside ${folder}, so ${DELETED_BY.get(folder)} would delete the data. ` +
      `Set directory to an absolute path outside ${folder}, and move any existing data there.`,
  );
}

function absoluteFiles({ ca, cert, key, revoked }: TlsFiles): TlsFiles {
  const files = { ca: resolve(ca), cert: resolve(cert), key: resolve(key) };
  return Object.freeze(revoked === undefined ? files : { ...files, revoked: resolve(revoked) });
}

/** The end of the path may not exist yet. Any other problem is reported when the directory is opened. */
function withoutLinks(path: string): string {
  try {
    return realpathSync(path);
  } catch {
    return dirname(path) === path ? path : join(withoutLinks(dirname(path)), basename(path));
  }
}
