/** Mutations of the agreement on a level of rules, and of the refusal of releases that cannot follow it. */
import { type Mutation, m } from './mutation.ts';

const AGREEMENT = 'coordinator/rollout/rules-agreement';
const ROLLOUT = ['unit/coordinator/rollout/machine-rollout'];

export const RULES_MUTATIONS: readonly Mutation[] = [
  m(AGREEMENT, 'this.#down.has(id)', 'false', 'rules: a member that is down counts as upgraded', ROLLOUT),
  m(AGREEMENT, 'levels.includes(RULES_BEFORE_06)', 'false', 'rules: a node leads beside release 0.5', ROLLOUT),
  m(
    'transport/connection/machine-block',
    'rules >= needed',
    'rules > 0',
    'rules: 0.6 connects after the switch',
    ROLLOUT,
  ),
  m('replica/apply/machine-version', 'this.level = rulesOfImage(head);', '', 'rules: a restore forgets the level', [
    'unit/replica/apply/rules-record',
  ]),
  m('storage/datadir/node-format', 'rules >= RULES_07', 'false', 'rules: 0.6 opens a directory after the switch', [
    'unit/storage/datadir/node-directory',
  ]),
];
