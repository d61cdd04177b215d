/** The entry points of the package, without their extension: the CLI, the public modules and the worker threads. */

export const COMMAND = 'src/cli/main';

export const ENTRIES: readonly string[] = [
  ...['src/index', 'src/client/index', 'src/client/recipes/index', 'src/testing/index', COMMAND],
  ...['src/adapters/keyv', 'src/adapters/unstorage', 'src/adapters/session'],
  ...['workers/group-worker', 'workers/transport-worker', 'workers/snapshot-worker', 'workers/node-worker'],
  ...['workers/probe-worker', 'workers/script-worker', 'workers/stand-in-worker', 'workers/reshard-worker'],
  'workers/flush-worker',
];

/**
 * The built-in state machine modules. They are bundled too, but are loaded by name and only from inside the package.
 */
export const MACHINES: readonly string[] = ['kv/machine', 'kv/audit', 'hosting/sidecar'].map(
  (name) => `src/machine/${name}`,
);
