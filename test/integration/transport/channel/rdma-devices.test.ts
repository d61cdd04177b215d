/** What the kernel says about RDMA. A temporary directory stands in for sysfs. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { hasRdmaDevice, lockedMemoryLimit } from '../../../../src/transport/channel/rdma-devices.ts';

const test = suite('transport/channel/rdma-devices');

test('a device counts if the kernel lists it and is at least Linux 5.13', () => {
  const devices = mkdtempSync(join(tmpdir(), 'synod-devices-'));
  try {
    assert.not(hasRdmaDevice(join(devices, 'missing'), '6.1.0-40-amd64'));
    assert.not(hasRdmaDevice(devices, '6.1.0-40-amd64'));
    mkdirSync(join(devices, 'mlx5_0'));
    const kernels = ['4.18.0-553.el8', '5.4.0', '5.12.9', '5.13-rc1', '6.1.0-40-amd64'];
    assert.equal(
      kernels.map((kernel) => hasRdmaDevice(devices, kernel)),
      [false, false, false, true, true],
    );
  } finally {
    rmSync(devices, { recursive: true });
  }
});

test('the locked-memory limit is the one that a shell reports', () => {
  if (process.platform !== 'linux') return;
  const kib = spawnSync('sh', ['-c', 'ulimit -l'], { encoding: 'utf8' }).stdout.trim();
  assert.is(lockedMemoryLimit(), kib === 'unlimited' ? undefined : Number(kib) * 1024);
});

test.run();
