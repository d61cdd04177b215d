/** Mutations of the groups of jobs, and of the downtime that TTLs count. */
import { type Mutation, m } from './mutation.ts';

const GROUPS = ['unit/store/recipes/job-groups.test'];
const KV = ['unit/machine/kv/downtime.test'];
const KEEPER = ['unit/replica/worker/time-keeper.test'];

export const JOB_MUTATIONS: readonly Mutation[] = [
  m('machine/kv/job-groups', 'isFirst ? firstInLine', 'true ? firstInLine', 'groups: a removal frees a job', GROUPS),
  m('machine/messages/jobs', 'delayMs, group }', 'delayMs }', 'groups: enqueue loses the group', [
    'sim/nodes/handlers/job-groups.test',
  ]),
  m('machine/kv/image', 'store, own, this.#downMs', 'store, own', 'downtime: a snapshot has later expiries', KV),
  m('machine/kv/downtime', 'store.downMs <= endMs', 'store.downMs <= 0', 'downtime: an expiry becomes negative', KV),
  m('replica/apply/applier', 'rules >= DOWNTIME_FROM', 'rules >= 0', 'downtime: an old log counts it', KEEPER),
  m(
    'replica/worker/time-keeper',
    'this.#driver.lastService.downMsMax()',
    'Infinity',
    'downtime: clocks that differ count',
    KEEPER,
  ),
  m('machine/indexes/range-reader', ' + this.#store.downMs', '', 'downtime: an index counts expired values', [
    'unit/machine/indexes/indexes.test',
  ]),
];
