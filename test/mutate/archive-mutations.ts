/** Mistakes in the archive's writer, retention and reader. A number names an invariant of src/ARCHITECTURE.md. */
import { type Mutation, m } from './mutation.ts';

const SCRIPTS = ['sim/nodes/recovery/archive.test'];
const inArchive = (file: string, find: string, replace: string, why: string): Mutation =>
  m(`archive/${file}`, find, replace, `archive: ${why}`, SCRIPTS);

export const ARCHIVE_MUTATIONS: readonly Mutation[] = [
  inArchive('writer', 'this.#count += 1;', '', 'a log object replaces the one before it (A1)'),
  inArchive(
    'writer',
    'run: runAfter(this.#lastName)',
    'run: this.#lastName ?? runAfter()',
    "a writer uses its predecessor's run (A1)",
  ),
  inArchive(
    'log-tail',
    'into.parts.push({ shard, first, end, checkpoints });',
    'if (shard === 0) into.parts.push({ shard, first, end, checkpoints });',
    'an object omits slots (A2)',
  ),
  inArchive('log-tail', 'hash === progress.hash && !hasOtherReplies', 'true', 'a writer continues another log (A3)'),
  inArchive(
    'takeover',
    '!areRelated(run.cluster, cluster)',
    'false',
    'an empty cluster writes into the archive of another (A3)',
  ),
  inArchive('writer', 'history?.id === undefined', 'history === null', 'a cluster without an identity writes (A3)'),
  inArchive(
    'runs',
    '[...one.history.ancestors, one.history.id]',
    '[one.history.id]',
    'a second restore counts as foreign (A3)',
  ),
  inArchive('reader', 'forkMs <= timeMs', 'false', 'one of two histories is chosen silently (A3)'),
  inArchive('base-upload', 'await store.put(', 'void store.put(', 'a head names a base that is not stored yet (A4)'),
  ...[
    ['archive/source', 'this.#coordinator.keepLog(shard, slot);', ';', 'the writer keeps archived slots'],
    ['coordinator/peers', 'this.#keepForArchive(message)', 'void message', 'a follower keeps archived slots'],
    ['replica/snapshot/manager', 'this.#awaitsMark() &&', 'false &&', 'a start drops the log below its snapshot'],
    ['replica/snapshot/manager', 'this.#options.isArchived === true ?', 'false ?', 'a start ends the hold on the log'],
  ].map(([file, find, replace, why]) =>
    m(file, find, replace, `archive: ${why} (A5)`, ['unit/replica/snapshot/manager', 'sim/nodes/recovery/archive-log']),
  ),
  m(
    'replica/snapshot/manager',
    'this.#options.turn.nowMs < this.#archiveUntilMs',
    'this.#archiveUntilMs > 0',
    'archive: the log is kept for ever (A5)',
    ['unit/replica/snapshot/manager'],
  ),
  inArchive(
    'retention',
    'numberOf(run?.base?.run ?? name)',
    'numberOf(name)',
    'the base of a retained run is deleted (A6)',
  ),
  inArchive('retention', '(progress?.completeMs ?? 0) < oldestMs', 'true', 'a run expires by its beginning (A6)'),
  inArchive('retention', 'await store.delete(headName(run));', ';', 'a head outlives its objects (A6)'),
  inArchive('writer', 'agreedMs - marginMs', 'Date.now() - marginMs', 'one wrong clock deletes the archive (A6)'),
  inArchive(
    'writer',
    'this.#isUprooted = !isWhole &&',
    'this.#isUprooted = false &&',
    'a writer builds on a base that has vanished',
  ),
  inArchive('format', 'object?.head.name === name', 'true', 'a misplaced object is read (A7)'),
  inArchive(
    'reader',
    'await timeline.refuseHeadless();\n    const own',
    ';\n    const own',
    'a lost head shortens the backup silently (A7)',
  ),
  inArchive('download', '.checkpoints.push(...checkpoints)', '', 'other code is accepted (A7)'),
  m(
    'replica/worker/chosen-slots',
    'applier.scanner?.latest',
    'undefined',
    'archive: other code for a plain state is accepted (A7)',
    SCRIPTS,
  ),
  inArchive(
    'source',
    'calls.router.statusOf(WRITER_SHARD, 0).leadership',
    '0',
    'a leader that is elected again keeps its run (A3)',
  ),
  inArchive('writer', "{ ...base, code: '' }", 'base', 'the digests of a bad deployment stay in the log'),
  inArchive('writer', 'code !== this.#ports.source.code', 'false', 'new code takes no base'),
  inArchive(
    'archiver',
    'isResharding ? RESHARDING_MS : CLOSING_MS',
    'CLOSING_MS',
    'a resharding waits for a hung store (A8)',
  ),
  inArchive('writer', 'this.#afterLastSlots() :', "'ended' :", 'a short program never takes another base'),
  inArchive('writer', 'this.#hasTakenBase = true;', '', 'a short program never deletes old runs'),
  inArchive('archiver', '${isComplete ?', '${false ?', 'closing warns about writes that are stored'),
  inArchive('archiver', 'if (leavesBase)', 'if (false)', 'closing is silent about a base that it gives up'),
  inArchive('writer', 'this.#store.delete(folder + parts[i])', '0', 'the parts of a base that was given up stay'),
  inArchive('writer', 'missedMs: Date.now()', '', 'each close waits for a base that is too slow'),
  inArchive('writer', 'code === this.#ports.source.code &&', '', 'closing skips the base that new code needs'),
  inArchive('writer', 'source.settledMs()', '0', 'a change of members counts as a lag'),
  inArchive('source', 'await inEachShard(', 'void inEachShard(', 'a change of members hides a lag'),
  m('archive/timeline', 'hasScheme(place) &&', 'false &&', 'archive: a URL is repeated as a path', [
    'unit/archive/open-store',
  ]),
  inArchive(
    'timeline',
    '> fromMs + LATE_MS',
    '< 0',
    'a copy that has outlived the retention passes for the original (A3)',
  ),
  inArchive(
    'writer',
    'this.#run?.cluster.history.id === this.#history.id',
    'true',
    'a restored cluster reports vanished objects',
  ),
  inArchive('archiver', 'const CLOSING_MS = 3000', 'const CLOSING_MS = 30000', 'closing waits for a hung store (A8)'),
];
