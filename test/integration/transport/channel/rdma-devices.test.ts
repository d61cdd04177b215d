/** What the kernel says about RDMA. */
import { spawnSync } from 'node:child_process';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { lockedMemoryLimit } from '../../../../src/transport/channel/rdma-devices.ts';

const test = suite('transport/channel/rdma-devices');

test('the locked-memory limit is the one that a shell reports', () => {
  if (process.platform !== 'linux') return;
  const kib = spawnSync('sh', ['-c', 'ulimit -l'], { encoding: 'utf8' }).stdout.trim();
  assert.is(lockedMemoryLimit(), kib === 'unlimited' ? undefined : Number(kib) * 1024);
});

test.run();
