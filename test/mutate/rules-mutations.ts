/** Mutations of the agreement on a level of rules, and of the refusal of releases that cannot follow it. */
import { type Mutation, m } from './mutation.ts';

const AGREEMENT = 'coordinator/rollout/rules-agreement';
const LATEST_STORE = ['unit/replica/apply/latest-store'];
const ROLLOUT = ['unit/coordinator/rollout/machine-rollout'];

export const RULES_MUTATIONS: readonly Mutation[] = [
  m(AGREEMENT, 'this.#down.has(id)', 'false', 'rules: a member that is down counts as upgraded', ROLLOUT),
  m(
    AGREEMENT,
    'Math.max(OLDEST_PEER_RULES,',
    'Math.max(0,',
    'rules: commands get no term while a member is down',
    ROLLOUT,
  ),
  m(
    'transport/connection/machine-block',
    'active >= OLDEST_PEER_RULES',
    'true',
    'rules: a node joins a cluster whose rules of 0.14 have not begun',
    ROLLOUT,
  ),
  m(
    'coordinator/rollout/machine-rollout',
    'Math.max(OLDEST_PEER_RULES,',
    'Math.max(0,',
    'rules: 0.7 agrees to a switch',
    ROLLOUT,
  ),
  m(
    'transport/connection/machine-block',
    'rules >= needed',
    'rules > 0',
    'rules: an older release connects after the switch',
    ROLLOUT,
  ),
  m(
    'replica/apply/machine-version',
    'this.rules = this.#checked(rulesOfImage(head));',
    '',
    'rules: a restore forgets the level',
    ['unit/replica/apply/rules-record'],
  ),
  m(
    'storage/datadir/stored-formats',
    'rules >= LATEST_LEVEL ? NODE_FORMAT ',
    'false ? NODE_FORMAT ',
    'rules: 0.14 opens a directory after the switch',
    ['unit/storage/datadir/node-directory'],
  ),
  m(
    'replica/apply/applier',
    'this.version.rules >= LATEST_STORE_FROM',
    'false',
    'rules: a shard keeps the oldest store',
    LATEST_STORE,
  ),
  m(
    'replica/apply/applier',
    'this.version.rules >= LATEST_STORE_FROM',
    'true',
    'rules: a store is raised beside 0.13',
    LATEST_STORE,
  ),
  m('machine/hosting/sidecar', 'this.#batchMs[0] >= 0', 'false', 'rules: a late store is the oldest one', LATEST_STORE),
  m(
    'machine/hosting/sidecar',
    'this.#batchMs[0] = -1;',
    ';',
    'rules: an older image gets the latest store',
    LATEST_STORE,
  ),
  m('base/rules', ' && (rules & 1) === 0', '', 'rules: a later level implies transactions', ['unit/base/rules']),
];
