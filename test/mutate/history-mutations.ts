/** Mutations of the identity of a history, and of the rule by which a backup replaces a file. */
import { type Mutation, m } from './mutation.ts';

const REPLACED = 'backup/replaced-file';
const NODES = ['sim/nodes/recovery/history-identity.test'];
const WRITER = ['integration/backup/writer.test'];

export const HISTORY_MUTATIONS: readonly Mutation[] = [
  m(REPLACED, 'own.id === other.id', 'true', 'identity: an empty cluster replaces the backup', NODES),
  m(REPLACED, 'next.head.hasRandomId === true', 'true', 'identity: a derived cluster id is a proof', WRITER),
  m(REPLACED, 'own.reshardings > other.reshardings', 'true', 'identity: an earlier state replaces a later one', WRITER),
  m('backup/rewritten-image', 'restoredHead(chunk)', 'chunk', 'identity: a restore continues the history', NODES),
  m(
    'replica/apply/machine-version',
    'this.history = historyOfImage(head);',
    '',
    'identity: a snapshot loses it',
    NODES,
  ),
  m(
    'resharding/build/repartition',
    'afterResharding(historyOfImage(head))',
    'undefined',
    'identity: a resharding loses it',
    NODES,
  ),
];
