/** Mutations of what a start and the offline tools make of the files that a copy over an earlier copy leaves. */
import { type Mutation, m } from './mutation.ts';

const UNIT = ['unit/storage/wal/leftovers'];
const COPIES = ['sim/nodes/recovery/copied-files'];
const RESTORED = ['unit/storage/datadir/restored-directory'];
const EXPECTED = ['unit/storage/datadir/expected-log'];
const LEFTOVERS = 'storage/wal/leftovers';
const OFFLINE = 'backup/offline-replica';

export const LEFTOVER_MUTATIONS: readonly Mutation[] = [
  m(LEFTOVERS, '? 0 : stated', '? 0 : 0', 'leftovers: a complete copy is refused', UNIT),
  m(LEFTOVERS, '? 0 : stated', '? stated : stated', 'leftovers: the log that follows a rejoin is deleted', UNIT),
  m(LEFTOVERS, '[0, own.start ?? 0]', '[0]', 'leftovers: the start of a torn write counts', UNIT),
  m(LEFTOVERS, '[0, own.start ?? 0]', '[own.start ?? 0]', 'leftovers: an intact history is deleted', UNIT),
  m(LEFTOVERS, 'closedAt <= stated', 'false', 'leftovers: a log that was copied over a later one is deleted', UNIT),
  m(LEFTOVERS, 'base + offset < cut', 'true', 'leftovers: the start of a write that was cut off counts', UNIT),
  m(
    LEFTOVERS,
    'if (newest !== undefined)',
    'if (newest?.start !== undefined)',
    'leftovers: a start counts after release 0.10 has written',
    UNIT,
  ),
  m('storage/wal/open', 'device.retireSegment(base);', ';', 'leftovers: they are never removed', UNIT),
  m(
    'storage/wal/stretches',
    'losses.find((base) => base > from)',
    'undefined',
    'leftovers: a recorded loss hides the log from a recovery',
    UNIT,
  ),
  m(
    OFFLINE,
    'if (reachesFurther(records, this.#of(group), snapshot))',
    'if (false)',
    'leftovers: a recovery drops the current log',
    COPIES,
  ),
  m(
    OFFLINE,
    '!later.index.holds(snapshot, needed)',
    'false',
    'leftovers: a recovery continues after an uncovered gap',
    COPIES,
  ),
  m(OFFLINE, 'if (isOnlySurvivor)', 'if (false)', 'leftovers: a missing beginning prevents a recovery', COPIES),
  m(
    'coordinator/readiness',
    'replicas.length + copies.length',
    'replicas.length',
    'leftovers: a copied cluster waits for a damaged replica',
    COPIES,
  ),
  m('storage/wal/segment-pool', '>= oldest', '> oldest', 'leftovers: foreign spares are reused', [
    'unit/storage/wal/segment-pool',
  ]),
  m(
    'storage/datadir/restored-directory',
    'idIn(ORIGIN) === idIn(FILE)',
    'false',
    'leftovers: an old restored.json sets the snapshots aside',
    RESTORED,
  ),
  m(
    'storage/datadir/restored-directory',
    'idIn(FILE) !== clusterId',
    'false',
    'leftovers: an old cluster hides a restored state',
    RESTORED,
  ),
  m(
    'storage/wal/inspect',
    'readExpectedLog(directory)',
    'undefined',
    'leftovers: verify checks less than a start',
    EXPECTED,
  ),
  m(
    'storage/datadir/expected-log',
    'isStillClosed(dirname(path))',
    'true',
    'leftovers: a killed copy of release 0.11 is refused',
    EXPECTED,
  ),
  m(
    'storage/datadir/missing-files',
    'identity, closedAt)',
    'identity)',
    'leftovers: a refused cluster records a loss',
    COPIES,
  ),
  m('storage/wal/recovery', 'wasOpened === true', 'false', 'leftovers: offline tools accept an emptied log', EXPECTED),
];
