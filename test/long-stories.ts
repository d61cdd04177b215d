/**
 * Files that take more than about four CPU seconds even with short effort. `npm test` leaves them to `--long` and
 * `--all`. Unlike the `*.long.test.ts` files, they run with the runner's tuning of V8, which makes them cheaper.
 *
 * A few files of that size are not listed, so that `npm test` still covers the public API, three node processes and the
 * cases of the node simulator.
 */
const BY_FOLDER: Readonly<Record<string, readonly string[]>> = {
  'faults/resharding': ['crashes'],
  'faults/stress': ['lane.stress'],
  'integration/backup': ['moving'],
  'integration/bench': ['main'],
  'integration/calls': ['local-reads'],
  'integration/cli': ['demo', 'synod-node'],
  'integration/client/remote': ['machine-session'],
  'integration/compatibility': ['kv-version-3', 'stored-nodes', 'stored-orders'],
  'integration/durability': ['kill9'],
  'integration/examples': ['examples', 'manual', 'quick-start', 'tutorial'],
  'integration/host': ['host-limits', 'memory-budget', 'package'],
  'integration/machines': [
    'machine-environment',
    'machine-lifecycle',
    'machine-nodes',
    'machine-requests',
    'machine-timers',
  ],
  'integration/nodes': ['members', 'outage'],
  'integration/open': ['open-cluster'],
  'integration/resharding': ['reshard', 'reshard-nodes'],
  'integration/server': ['monitor', 'redis'],
  'integration/server/resp': ['redis-connection', 'reply-budget', 'scripts'],
  'integration/storage/wal': ['open-device'],
  'integration/testing': ['simulate'],
  'integration/tools': ['run'],
  'model/exhaustive': ['exhaustive'],
  native: ['bad-blocks'],
  property: ['store-model.property'],
  'sim/nodes': ['forks', 'message-copies', 'resharding'],
};

/** The paths below `dist/test`. */
export const LONG_STORIES: readonly string[] = Object.entries(BY_FOLDER).flatMap(([folder, names]) =>
  names.map((name) => `${folder}/${name}.test.js`),
);
