/**
 * Fixes what the paths in the settings mean when the engine opens. They are used again for as long as it runs, and the
 * process may change its working directory meanwhile, or a deployment may switch a link such as `current`.
 */
import { realpathSync } from 'node:fs';
import { basename, dirname, join, resolve, sep } from 'node:path';
import type { CommonConfig, NodeConfig, TlsFiles } from './types.ts';

/** Makes the data directory's path absolute, and resolves its links. */
export function pinDirectory<C extends CommonConfig>(config: Readonly<C>): Readonly<C> {
  if (config.directory === undefined) return config;
  return Object.freeze({ ...config, directory: withoutLinks(resolve(config.directory)) });
}

/** Also makes the paths of the watched files absolute. Their links stay, because switching one renews the file. */
export function pinNodePaths(config: Readonly<NodeConfig>): Readonly<NodeConfig> {
  const { tls, client } = config;
  return Object.freeze({
    ...pinDirectory(config),
    tls: tls && absoluteFiles(tls),
    client: Object.freeze({ ...client, access: client.access && resolve(client.access) }),
  });
}

/** The folders that a tool deletes as a whole, and the step in which it does. */
const DELETED_BY = new Map([
  ['.next', 'the next build'],
  ['.output', 'the next build'],
  ['node_modules', 'reinstalling the packages'],
]);

/** Returns a warning if the pinned data directory is inside a folder that a build tool or package manager deletes. */
export function disposableWarning({ directory, durability }: CommonConfig): string | undefined {
  if (directory === undefined || durability === 'memory') return undefined;
  const folder = directory.split(sep).find((name) => DELETED_BY.has(name));
  if (folder === undefined) return undefined;
  return (
    `The data directory ${directory} is inside ${folder}, so ${DELETED_BY.get(folder)} may delete the data. ` +
    `Stop the process, move the data out of ${folder}, and set directory to its absolute path.`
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
