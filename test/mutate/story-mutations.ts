/**
 * Faults that an outside review once found. Each has a direct test, because a seed of the node simulator plays another
 * story after almost any change of the code.
 */
import { type Mutation, m } from './mutation.ts';

export const STORY_MUTATIONS: readonly Mutation[] = [
  m(
    'replica/group/driver',
    '!this.history.admits(message, words, offset >> 2)',
    'false',
    'story: a rollback that is detected late leaves a silent fork (T20)',
    ['unit/replica/group/driver'],
  ),
  m(
    'storage/datadir/excluded-members',
    '[...givenUp, ...awaited.map(',
    '[...givenUp, ...awaited.map((one) => (one.isVoter ? one : { ...one, incarnation: 1 })).map(',
    'story: a standby with abandoned writes is admitted again after `synod accept` (T16)',
    ['unit/storage/datadir/excluded-members'],
  ),
  m(
    'paxos/replica-state',
    'commit < 0 || commit > this.commitWatermark',
    'false',
    'story: a sole voter on an old copy leads before it has caught up with its standbys (T21)',
    ['unit/paxos/replica-state'],
  ),
  m(
    'coordinator/membership/peer-watch',
    'lastMs - firstMs >= ABSENT_MS',
    'true',
    'story: `synod accept` excludes a member that is running (T16)',
    ['sim/nodes/recovery/forks.test'],
  ),
  m(
    'coordinator/rollout/machine-deployment',
    'beganAsKv: isAddedToKv(stored, machine), machineOptions: recorded',
    'beganAsKv: recorded?.beganAsKv, machineOptions: recorded',
    'story: an offline replay gives kv commands to a machine that is still being added',
    ['unit/backup/offline-replica'],
  ),
  m('backup/shard-replay', 'check.next === slot + 1', 'false', 'story: an offline backup with changed code succeeds', [
    'sim/nodes/handlers/divergence.test',
  ]),
  m(
    'replica/apply/machine-version',
    'stored?.convertedTo ?? this.active',
    'this.active',
    'story: a migration step runs twice on a state that is ahead of its shard',
    ['unit/replica/apply/machine-version'],
  ),
  m(
    'machine/kv-port',
    'words[0] !== KV_OK || readInfo(bytes).version < version',
    'true',
    'story: a restored replica of a store-backed machine applies one more kv command',
    ['unit/replica/apply/machine-version'],
  ),
  m(
    'backup/rewritten-image',
    'emptyStore(leastRevision)',
    '[]',
    'story: fencing tokens repeat after a restore of a shard without kv state',
    ['unit/backup/rewritten-image'],
  ),
  m(
    'coordinator/availability',
    'slotsBehind > VOTING_LAG_SLOTS_MAX',
    'false',
    'story: a node that is too far behind to vote reports that it is ready',
    ['unit/handles/node.test'],
  ),
];
