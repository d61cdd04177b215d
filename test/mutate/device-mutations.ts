/**
 * Mutations of the log devices, which the power-cut and failed-call tests must detect. Mutations of the addon are
 * recompiled.
 */
import { type Mutation, m } from './mutation.ts';

/** `file` is a path under native/src/log. */
function native(file: string, find: string, replace: string, why: string, killers: readonly string[]): Mutation {
  return { file: `../native/src/log/${file}`, find, replace, why, killers };
}

const CRASH = ['native/crash'];

export const DEVICE_MUTATIONS: readonly Mutation[] = [
  native('guarded_store.cc', '  persistFence();\n', '', 'memory stores count as durable before the fence', CRASH),
  native(
    'segment_pool.cc',
    'O_DIRECT | O_DSYNC : 0',
    'O_DIRECT : 0',
    'direct writes count as durable without O_DSYNC',
    CRASH,
  ),
  native('log.cc', 'error = flush(file.fd);', 'error = 0;', 'buffered writes count as durable without an fsync', CRASH),
  native(
    'segment_files.cc',
    'if (error == 0) error = syncDirectory(directory_);',
    '',
    'a segment is written before its directory entry is durable',
    CRASH,
  ),
  native(
    'segment_pool.cc',
    '(isGone || wasGone) && syncDirectory(directory_) == 0',
    '(isGone || wasGone)',
    'a segment file is reused before its removal from the log is durable',
    ['native/log'],
  ),
  native(
    'log.cc',
    'durable_ != submitted_ && submissions_[durable_ % kInFlightMax].isDone',
    'durable_ != submitted_',
    'a submission counts as durable before earlier ones have completed',
    ['native/log'],
  ),
  native('log.cc', '  if (error != 0) latch(error);\n', '', 'a write error is ignored', ['native/faults']),
  native(
    'flush_ring.cc',
    'if (result > 0) slot.done += result;',
    'if (result > 0) slot.done = slot.run.size;',
    'a short write counts as complete',
    ['native/faults'],
  ),
  m(
    'storage/wal/fs-device',
    'constants.O_RDWR | this.#flush.openFlag',
    'constants.O_RDWR',
    'without the addon, writes count as durable before they reach the disk',
    CRASH,
  ),
  m(
    'storage/wal/segment-pool',
    'syncDirectory(this.#directory, this.#fs);',
    '',
    'without the addon, a segment file is reused before its removal from the log is durable',
    ['unit/storage/wal/segment-pool'],
  ),
];
