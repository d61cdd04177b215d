/** Mistakes that give up on a group of jobs, or hide one that is stuck. */
import { type Mutation, m } from './mutation.ts';

const WORKERS = 'store/recipes/queue-workers';
const SWEEP = 'machine/kv/stuck-groups';
const GROUPS = ['unit/store/recipes/stuck-groups'];
const COMMAND = ['integration/cli/commands/failed'];

export const STUCK_GROUP_MUTATIONS: readonly Mutation[] = [
  m(WORKERS, 'isEndless === true ? reported : 0', '0', 'groups: a job fails after ten errors', GROUPS),
  m(WORKERS, 'isEndless === true ? reported', 'isEndless === true ? 99', 'groups: crashes never end', GROUPS),
  m(WORKERS, '{ signal })) !== undefined', '{ signal })) !== 0', 'groups: every job is endless', GROUPS),
  m(SWEEP, '>= ATTEMPTS_DEFAULT', '> ATTEMPTS_DEFAULT', 'groups: a stuck one is counted late', GROUPS),
  m(SWEEP, 'failedLength) !== 0', 'failedLength) < 0', 'groups: a failed job is not counted', GROUPS),
  m('cli/commands/failed', "action === 'remove'", 'false', 'groups: a cleanup of timers deletes jobs', COMMAND),
];
