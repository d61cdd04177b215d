/** Mistakes by which the restore of a partition gives a state that never existed, or leaves something behind. */
import { type Mutation, m } from './mutation.ts';

const RESTORES = 'machine/kv/restored-partitions';
const OPERATIONS = 'machine/store-backed/partition-operations';
const SIDECAR = 'machine/hosting/sidecar';
const SOURCE = 'backup/partition-source';
const STEPS = ['unit/machine/partition-restores'];
const CALLS = ['integration/machines/restore-partition'];

const mutation = (file: string, find: string, replace: string, why: string, killers = STEPS): Mutation =>
  m(file, find, replace, `restores: ${why}`, killers);

export const TENANT_RESTORE_MUTATIONS: readonly Mutation[] = [
  mutation(SIDECAR, 'this.#meetsRestore(call, isOfPartition)', 'false', 'a call sees a part of the tenant'),
  mutation(SIDECAR, 'yield* this.#unpackAll(migration.logTimeMs);', '', 'a migration misses values'),
  mutation(SIDECAR, 'throw new PartitionUnpacking();', ';', 'the store shows a part of the tenant'),
  mutation('machine/timers', 'restores?.covers(parts.route) === true', 'false', 'a timer sees a part of the tenant'),
  mutation('wire/kv/restore-format', ': 1 + timeMs', ': 1', 'a value ends before its earlier timer is back'),
  mutation(RESTORES, 'isServed && this', 'false && this', 'a call overtakes overdue timers'),
  mutation(RESTORES, 'records.isExpired(loading, logTimeMs)', 'true', 'a slow load is ended'),
  mutation(RESTORES, 'timeMs - restore.aheadMs', 'timeMs', "a backup's clock extends a time to live"),
  mutation(OPERATIONS, 'restores?.discard(restore);', ';', 'a restore outlives a drop'),
  mutation(OPERATIONS, 'this.#messages.generations.isOfRestore(tag, id)', 'false', 'a late step starts again'),
  mutation(SOURCE, 'yield* this.#messages();', '', "a backup's own messages are lost", CALLS),
  mutation(SOURCE, 'return this.#packed.read(record);', 'return [];', 'a backup lacks what was packed'),
  mutation('client/partition-calls', 'await afterWrites(caller.host, name, limits);', '', 'a drop overtakes', CALLS),
];
