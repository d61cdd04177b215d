import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { usableCores } from '../../../src/platform/cores.ts';

const test = suite('platform/cores');

function coresWith(membership: string, files: Record<string, string>): number {
  return usableCores(64, (path) =>
    path === '/proc/self/cgroup' ? membership : (files[path.replace('/sys/fs/cgroup/', '')] ?? ''),
  );
}

test('without cgroups or without a limit, all cores count', () => {
  assert.is(coresWith('', {}), 64);
  assert.is(coresWith('0::/\n', { 'cpu.max': 'max 100000\n' }), 64);
  assert.is(coresWith('1:cpu:/\n', { 'cpu/cpu.cfs_quota_us': '-1\n', 'cpu/cpu.cfs_period_us': '100000\n' }), 64);
});

test('a limit counts in whole cores, from one to those of the host', () => {
  const limited = (quota: number): number => coresWith('0::/\n', { 'cpu.max': `${quota} 100000\n` });
  assert.equal([25_000, 250_000, 400_000, 12_800_000].map(limited), [1, 2, 4, 64]);
});

test('the lowest limit of a cgroup and its ancestors applies', () => {
  const files = { 'pod/cpu.max': '300000 100000\n', 'pod/app/cpu.max': '800000 100000\n' };
  assert.is(coresWith('0::/pod/app\n', files), 3);
});

test('cgroup v1 is read, also if the container sees its own cgroup at the root', () => {
  const files = { 'cpu/cpu.cfs_quota_us': '200000\n', 'cpu/cpu.cfs_period_us': '100000\n' };
  assert.is(coresWith('5:cpuset:/docker/1\n4:cpu,cpuacct:/docker/1\n0::/\n', files), 2);
  assert.is(coresWith('5:cpuset:/docker/1\n', files), 64);
});

test.run();
