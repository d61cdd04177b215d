/** Tests how failed disk operations are classified and reported. */
import { constants } from 'node:os';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { canRestartInProcess, deviceError, errnoOf, isTransient } from '../../../../src/storage/wal/device-errors.ts';

const { EBUSY, EDQUOT, EIO, EMFILE, ENFILE, ENOMEM, ENOSPC } = constants.errno;

const test = suite('storage/wal/device-errors');

test('only errors that cannot affect written data are transient', () => {
  for (const errno of [ENOSPC, EDQUOT, ENOMEM, EMFILE, ENFILE]) assert.ok(isTransient(errno), String(errno));
  for (const errno of [EIO, EBUSY, constants.errno.EROFS, 0]) assert.not(isTransient(errno), String(errno));
});

test('errno values are positive, and an error without one counts as a disk failure', () => {
  assert.is(errnoOf(Object.assign(new Error(), { errno: -ENOSPC })), ENOSPC);
  assert.is(errnoOf(new TypeError()), EIO);
});

test('each failure has its code, names the directory, and keeps its cause', () => {
  const cause = new Error();
  const code = (errno: number) => deviceError('/d', 'open', errno, cause).code;
  assert.is(code(EBUSY), 'ERR_SYNOD_DIRECTORY_LOCKED');
  assert.is(code(ENOSPC), 'ERR_SYNOD_DISK_FULL');
  assert.is(code(EDQUOT), 'ERR_SYNOD_DISK_FULL');
  assert.is(code(EIO), 'ERR_SYNOD_LOG_FAILED');
  assert.match(deviceError('/d', 'open', EIO).message, /^\/d: cannot open the log \(errno 5\)/);
  assert.is(deviceError('/d', 'open', EIO, cause).cause, cause);
});

test('a limit on the size of files is named', () => {
  assert.match(deviceError('/d', 'open', constants.errno.EFBIG).message, 'ulimit -f');
});

test('running out of file descriptors points to the limit, not to the disk', () => {
  for (const errno of [EMFILE, ENFILE]) assert.match(deviceError('/d', 'open', errno).message, /ulimit -n/);
  assert.match(deviceError('/d', 'open', EIO).message, /check the disk/);
});

test('a worker restarts after a log failure only if recovery would read the disk and not a cache', () => {
  assert.equal(['direct', 'dax', 'buffered', 'fs'].map(canRestartInProcess), [true, true, false, false]);
});

test.run();
