/** An exceeded quota counts as a full disk. The errors have the forms in which Node.js reports one. */
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { constants } from 'node:os';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { awaitSpace } from '../../../src/resharding/nodes/await-space.ts';
import { unwritable, writeWhole } from '../../../src/storage/datadir/files.ts';
import { withQuotaCode } from '../../../src/storage/quota-error.ts';

const test = suite('storage/quota-error');
const errno = -constants.errno.EDQUOT;
const ofWrite = Object.assign(new Error('UNKNOWN: unknown error, write'), { code: 'UNKNOWN', errno });
const ofOtherThread = new Error(`Unknown system error ${errno}: Unknown system error ${errno}, fdatasync`);

test('both forms are a full disk, and other errors stay as they are', () => {
  for (const error of [ofWrite, ofOtherThread]) assert.is(unwritable('file', error).code, 'ERR_SYNOD_DISK_FULL');
  for (const other of [new Error('EIO: i/o error'), 'text', undefined]) assert.is(withQuotaCode(other), other);
});

test("a failed write names the quota in its message, which is all that a snapshot's failure keeps", () => {
  const { writeSync } = fs;
  fs.writeSync = () => {
    throw ofWrite;
  };
  syncBuiltinESMExports();
  try {
    assert.throws(() => writeWhole(-1, new Uint8Array(1)), /EDQUOT/);
  } finally {
    fs.writeSync = writeSync;
    syncBuiltinESMExports();
  }
});

test('resharding waits for the quota', async () => {
  const errors = [ofWrite];
  const step = (): Promise<string> => (errors.length > 0 ? Promise.reject(errors.pop()) : Promise.resolve('done'));
  assert.is(await awaitSpace(step, () => {}, undefined), 'done');
});

test.run();
