/** Mutations of the recorded start of a WAL, of the reports of a recorded loss, and of the snapshots' names. */
import { type Mutation, m } from './mutation.ts';

const START = ['unit/storage/wal/log-start'];
const LOSS = ['sim/nodes/recovery/recorded-loss'];
const NAMES = ['unit/storage/snapshot/file-store'];

export const LOG_START_MUTATIONS: readonly Mutation[] = [
  m('coordinator/peers', "['joining', 'rejoining']", "['rejoining']", 'a later member reports its loss late', LOSS),
  m(
    'storage/wal/recovery',
    'firstBase > this.#start',
    'false',
    'a deleted oldest segment passes for a truncation',
    START,
  ),
  m(
    'storage/wal/recovery',
    'this.#start = view.start;',
    'this.#start = view.start ?? this.#start;',
    'a truncation by release 0.10 is reported as damage',
    START,
  ),
  m(
    'storage/wal/recovery',
    'this.#start = undefined;',
    '',
    'a missing beginning is reported again after its loss was recorded',
    START,
  ),
  m(
    'storage/wal/writer',
    'this.#numbers[DURABLE] <= this.#numbers[STATED_AT]',
    'false',
    'segments are removed before the new start is durable',
    START,
  ),
  m(
    'storage/wal/writer',
    'place[PLACE_POSITION] + size >= this.#numbers[ANNOUNCED_AT]',
    'true',
    'the new start is recorded before the hard state that justifies it',
    START,
  ),
  m('storage/wal/writer', 'start.firstBase / LOG_SEGMENT_BYTES + 1', '0', 'a new run records no start', START),
  m('replica/worker/wal-truncator', 'this.#log.announceStart(oldest);', '', 'a truncation announces no start', [
    'unit/replica/worker/wal-truncator',
  ]),
  m('backup/offline-replica', 'unrepaired = new Set(groups);', '', 'offline tools overlook a recorded loss', LOSS),
  m('backup/offline-replica', 'if (provesRejoin(record))', 'if (false)', 'offline tools report a repaired loss', LOSS),
  m(
    'storage/datadir/missing-files',
    ': findMissingSegment(reader, identity, closedAt)',
    ': undefined',
    'a cluster records the loss of an oldest segment that could be put back',
    ['sim/nodes/recovery/missing-files'],
  ),
  m('coordinator/peers', 'ready?.withoutVotes ?? []', '[]', 'the status omits a recorded loss', LOSS),
  m(
    'storage/snapshot/file-store',
    'renameLegacySnapshots(directory);',
    '',
    'older snapshots keep the name that Jest deletes',
    NAMES,
  ),
  m(
    'storage/snapshot/file-store',
    'if (!existsSync(current))',
    'if (true)',
    'a snapshot is overwritten by its legacy twin',
    NAMES,
  ),
];
