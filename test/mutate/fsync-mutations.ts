/** Mutations of the asynchronous fsync of backups and generation stamps. */
import { type Mutation, m } from './mutation.ts';

const BACKUP = ['integration/backup/writer.test'];
const STAMP = ['unit/storage/datadir/atomic-json-file.test'];
const JSON_FILE = 'storage/datadir/atomic-json-file';

export const FSYNC_MUTATIONS: readonly Mutation[] = [
  m('backup/writer', 'await syncHandle(file);', '', 'a backup is renamed before it is durable', BACKUP),
  m(JSON_FILE, 'await syncHandle(file);', '', 'a stamp is renamed before it is durable', STAMP),
  m(JSON_FILE, 'await syncHandle(directory);', '', 'a stamp is reported before its name is durable', STAMP),
  m('platform/sync-path', 'reject(error)', 'resolve()', 'a failed fsync counts as done', BACKUP),
];
