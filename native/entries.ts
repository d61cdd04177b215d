/** Files of the package that something begins with: a program, a thread, a machine that is asked for by name. Without their extension. */

export const COMMAND = 'src/cli/main';

export const ENTRIES: readonly string[] = [
  ...['src/index', 'src/client/index', 'src/client/recipes/index', 'src/testing/index', COMMAND],
  ...['src/adapters/keyv', 'src/adapters/unstorage', 'src/adapters/session'],
  ...['workers/group-worker', 'workers/transport-worker', 'workers/snapshot-worker'],
];

/** Loaded from inside alone. */
export const MACHINES: readonly string[] = ['kv/builtin', 'counter', 'kv/audit', 'kv/sidecar'].map(
  (name) => `src/machine/${name}`,
);
