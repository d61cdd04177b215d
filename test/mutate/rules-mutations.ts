/** Mutations of the agreement on a level of rules, and of the refusal of releases that cannot follow it. */
import { type Mutation, m } from './mutation.ts';

const AGREEMENT = 'coordinator/rollout/rules-agreement';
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
    '!(rules >= TRANSACTION_RULES)',
    'false',
    'rules: an outdated peer connects',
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
  m('storage/datadir/stored-formats', 'rules >= RULES_07', 'false', 'rules: 0.6 opens a directory after the switch', [
    'unit/storage/datadir/node-directory',
  ]),
  m('base/rules', ' && (rules & 1) === 0', '', 'rules: a later level implies transactions', ['unit/base/rules']),
];
