/** The lists by which scopes.ts selects files. cpu-seconds.tsv has the cost of each file. */
type ByFolder = Readonly<Record<string, readonly string[]>>;

/** Returns the paths below `dist/test`. */
function paths(byFolder: ByFolder): readonly string[] {
  return Object.entries(byFolder).flatMap(([folder, names]) => names.map((name) => `${folder}/${name}.test.js`));
}

/**
 * Files that take more than about three CPU seconds even with short effort, and that `--short` leaves out. Unlike the
 * `*.long.test.ts` files, they run with the runner's tuning of V8, which makes them cheaper.
 *
 * No feature may be tested only here. The file with its plainest story stays off this list, and runs its variants only
 * with long effort (support/effort.ts).
 */
export const LONG_STORIES = paths({
  api: ['outputs'],
  'faults/resharding': ['crashes'],
  'faults/stress': ['lane.stress', 'ring.stress'],
  'integration/backup': ['moving', 'rewind'],
  'integration/bench': ['main'],
  'integration/calls': ['command-size', 'large-values', 'local-reads', 'shared-thread', 'stale-reads'],
  'integration/cli': ['demo', 'main', 'synod-node'],
  'integration/cli/commands': ['backup', 'cert'],
  'integration/client': ['contention', 'remote-events'],
  'integration/client/remote': ['machine-session'],
  'integration/compatibility': [
    'concurrent-programs',
    'foreign-machines',
    'kv-version-3',
    'stored-nodes',
    'stored-resharding',
  ],
  'integration/durability': ['private-data', 'snapshots'],
  'integration/examples': ['examples', 'programs', 'tutorial'],
  'integration/host': ['host-limits', 'memory-budget', 'package'],
  'integration/machines': [
    'machine-environment',
    'machine-import-cycle',
    'machine-lifecycle',
    'machine-nodes',
    'machine-requests',
    'machine-timers',
    'messages',
    'partition-directories',
    'refused-start',
  ],
  'integration/nodes': ['alert-metrics', 'copy-status', 'members', 'outage'],
  'integration/open': ['open-cluster'],
  'integration/resharding': [
    'builder-thread',
    'early-build',
    'reshard',
    'reshard-clients',
    'reshard-nodes',
    'rolling-machine',
    'stopped-relay',
    'tuned-nodes',
  ],
  'integration/server': ['http-ids'],
  'integration/server/resp': ['redis-connection', 'reply-budget', 'scripts'],
  'integration/storage/wal': ['open-device'],
  'integration/testing': ['simulate', 'simulate-changes'],
  'integration/tools': ['run'],
  'integration/transport': ['transport-faults'],
  'integration/workers': ['supervisor'],
  'model/exhaustive': ['exhaustive'],
  native: ['bad-blocks', 'crash-points', 'faults', 'isolate'],
  property: ['session-table.property', 'store-model.property'],
  sim: ['many-shards'],
  'sim/nodes': [
    'transactions/atomic-bank',
    'transactions/call-bank',
    'queries/indexes',
    'recovery/missing-files',
    'load/unequal-hosts',
    'recovery/directory-states',
    'handlers/divergence',
    'recovery/forks',
    'recovery/rewind',
    'shards/message-copies',
    'shards/resharding',
    'shards/rolling',
  ],
  'unit/replica/worker': ['many-groups'],
});

/** Long files that do not fit into the CPU budget of `.ci/run` on one host. Its parts and `.ci/release` run them. */
export const NOT_IN_CI = paths({
  api: ['outputs'],
  'faults/resharding': ['crashes'],
  'integration/backup': ['moving', 'rewind'],
  'integration/bench': ['main'],
  'integration/calls': [
    'command-size',
    'large-values',
    'local-reads',
    'read-grants.long',
    'sessions.long',
    'shared-thread',
  ],
  'integration/cli': ['demo'],
  'integration/client': [
    'contention',
    'observed-calls.long',
    'remote-client.long',
    'remote-events',
    'remote-faults.long',
  ],
  'integration/client/remote': ['machine-session'],
  'integration/compatibility': ['concurrent-programs', 'foreign-machines', 'setups.long'],
  'integration/durability': [
    'disk-use.long',
    'drills.long',
    'full-disk.long',
    'stalled-disk.long',
    'volatile-log.long',
  ],
  'integration/examples': ['examples', 'programs', 'tutorial'],
  'integration/host': ['host-limits', 'memory-budget', 'package'],
  'integration/machines': [
    'blocking-machine.long',
    'changing-a-machine.long',
    'machine-environment',
    'machine-import-cycle',
    'machine-lifecycle',
    'machine-nodes',
    'machine-requests',
    'machine-timers',
    'partition-directories',
    'refused-start',
  ],
  'integration/nodes': [
    'alert-metrics',
    'catch-up.long',
    'copies.long',
    'links.long',
    'members',
    'members-history.long',
    'node-partitions.long',
    'outage',
    'rejoin.long',
  ],
  'integration/open': ['open-cluster'],
  'integration/resharding': ['builder-thread', 'early-build', 'reshard', 'reshard-nodes', 'tuned-nodes'],
  'integration/server': ['figures.long', 'summary.long'],
  'integration/server/resp': ['redis-connection', 'reply-budget', 'scripts'],
  'integration/testing': ['simulate', 'simulate-changes'],
  'integration/tools': ['run'],
  'integration/transport': ['transport-faults'],
  'model/exhaustive': ['table.long'],
  property: ['session-table.property', 'store-model.property'],
  sim: [
    'grown-clusters.long',
    'lease.long',
    'many-shards',
    'partial-meshes.long',
    'stopped-groups.long',
    'vetoes.long',
  ],
  'sim/nodes': ['queries/indexes', 'recovery/directory-states', 'recovery/rewind', 'nodes.long'],
  'unit/replica/worker': ['many-groups'],
});

/** Files that `.ci/run` runs with long effort, because their further cases detect mutations or open stored data. */
export const LONG_IN_CI = paths({
  'integration/compatibility': ['stored-formats', 'stored-messages'],
  native: ['faults'],
  property: ['reply-store.property', 'reshard-changes.property', 'unapplied-slots.property'],
});
