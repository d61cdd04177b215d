/** Mutations of how missing and damaged files are noticed (rule T18). */
import { type Mutation, m } from './mutation.ts';

const EXTENT = ['unit/storage/wal/extent'];
const FILES = ['sim/nodes/recovery/missing-files'];

export const MISSING_FILE_MUTATIONS: readonly Mutation[] = [
  m(
    'storage/wal/recovery',
    'if (shortfall !== undefined)',
    'if (false)',
    'a missing newest segment passes for the end of the log',
    EXTENT,
  ),
  m(
    'storage/wal/recovery',
    'if (isLast &&',
    'if (false &&',
    'a segment that was opened ahead hides a shortened one',
    EXTENT,
  ),
  m(
    'storage/wal/recovery',
    'if (first > 0 &&',
    'if (false &&',
    'a segment that was opened ahead hides a missing one',
    EXTENT,
  ),
  m(
    'storage/wal/recovery',
    'new Set(groups)',
    'new Set()',
    'a shard whose records were all in a missing segment opens empty',
    EXTENT,
  ),
  m(
    'replica/worker/open-wal',
    'hosted.log.beginsWithSnapshots === true',
    'false',
    'a restored shard without its snapshot opens empty',
    FILES,
  ),
];
