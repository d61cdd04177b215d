/** Compares the measured size of a volume with that of `df`, also if `f_bsize` is a transfer size, as on virtiofs. */
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { measureVolume, measureVolumeAsync } from '../../../src/platform/free-space.ts';

const test = suite('integration/durability/free-space');
const onLinux = process.platform === 'linux' ? test : test.skip;

/** Its size, unlike that of some disks, does not depend on what other processes store. */
const VOLUME = '/dev/shm';
const sizeByDf = (): number =>
  1024 * Number(execFileSync('df', ['-Pk', VOLUME], { encoding: 'utf8' }).split('\n')[1].split(/\s+/)[1]);

onLinux('the size of a volume is that of df', async () => {
  assert.is(measureVolume(VOLUME)?.totalBytes, sizeByDf());
  assert.is((await measureVolumeAsync(VOLUME))?.totalBytes, sizeByDf());
});

onLinux('a large transfer size does not inflate the size or the free space', () => {
  const { statfsSync } = fs;
  const { blocks, type } = statfsSync(VOLUME);
  Object.assign(fs, { statfsSync: () => ({ type, blocks, bavail: blocks / 2, bsize: 2 ** 20 }) });
  syncBuiltinESMExports();
  try {
    assert.equal(measureVolume(VOLUME), { totalBytes: sizeByDf(), freeBytes: sizeByDf() / 2 });
  } finally {
    Object.assign(fs, { statfsSync });
    syncBuiltinESMExports();
  }
});

test.run();
