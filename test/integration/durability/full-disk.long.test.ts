/**
 * Tests a real full file system, in its own mount namespace. Commands are rejected, reads continue, and writes resume
 * automatically once space is freed.
 */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { FullDiskReport } from './full-disk-child.ts';
import type { FullNodeReport } from './full-node-child.ts';

const CHILD = fileURLToPath(new URL('./full-disk-child.js', import.meta.url));
const NODE_CHILD = fileURLToPath(new URL('./full-node-child.js', import.meta.url));
const RESTART_CHILD = fileURLToPath(new URL('./full-restart-child.js', import.meta.url));
const SMALL_CHILD = fileURLToPath(new URL('./small-disk-child.js', import.meta.url));
const GROWTH_CHILD = fileURLToPath(new URL('./growth-child.js', import.meta.url));
const NAMESPACE = ['--user', '--map-root-user', '--mount'];
const SPACE = '360m';
const NODE_SPACE = '150m';
const RUN_MS_MAX = 150_000;

const test = suite('integration/durability/full-disk');

/** False if the system forbids namespaces. */
const canMount = spawnSync('unshare', [...NAMESPACE, 'true']).status === 0;

for (const durability of canMount ? ['buffered', 'fs'] : []) {
  test(`${durability}: a full disk rejects commands but serves reads, and writes resume once space is freed`, () => {
    const root = mkdtempSync(join(tmpdir(), 'synod-full-disk-'));
    const script = `mount -t tmpfs -o size=${SPACE} tmpfs "$1" && exec "$2" "$3" "$1" "$4"`;
    const args = [...NAMESPACE, 'sh', '-c', script, 'sh', root, process.execPath, CHILD, durability];
    const { status, stdout, stderr } = spawnSync('unshare', args, { encoding: 'utf8', timeout: RUN_MS_MAX });
    rmSync(root, { recursive: true, force: true });
    assert.is(status, 0, stderr);
    const report = JSON.parse(stdout) as FullDiskReport;
    assert.ok(report.refused > 0);
    assert.equal([report.otherErrors, report.downs], [[], 0], 'no worker ends');
    assert.is(report.readWhileFull, 'ok');
    assert.match(report.warnings.join('\n'), 'has no space');
    assert.match(report.warnings.join('\n'), 'is healthy again');
    assert.is(report.found, report.acknowledged);
  });

  test(`${durability}: a disk that the log has filled is freed, and default settings then never fill it`, () => {
    const root = mkdtempSync(join(tmpdir(), 'synod-small-disk-'));
    const script = 'mount -t tmpfs -o size=400m tmpfs "$1" && exec "$2" "$3" "$1" "$4"';
    const args = [...NAMESPACE, 'sh', '-c', script, 'sh', root, process.execPath, SMALL_CHILD, durability];
    const { status, stdout, stderr } = spawnSync('unshare', args, { encoding: 'utf8', timeout: RUN_MS_MAX });
    rmSync(root, { recursive: true, force: true });
    assert.is(status, 0, stderr);
    assert.equal(JSON.parse(stdout), { kept: 'kept', errors: [] });
  });

  test(`${durability}: the growth of a first segment is refused at once or not at all`, () => {
    const root = mkdtempSync(join(tmpdir(), 'synod-growth-'));
    const script = 'mount -t tmpfs -o size=64m tmpfs "$1" && exec "$2" "$3" "$1" "$4"';
    const args = [...NAMESPACE, 'sh', '-c', script, 'sh', root, process.execPath, GROWTH_CHILD, durability];
    const { status, stdout, stderr } = spawnSync('unshare', args, { encoding: 'utf8', timeout: RUN_MS_MAX });
    rmSync(root, { recursive: true, force: true });
    assert.is(status, 0, stderr);
    assert.equal(JSON.parse(stdout), ['refused at once', 'refused at once', 'grown']);
  });

  test(`${durability}: a log that has hardly been written starts again on a full disk`, () => {
    const root = mkdtempSync(join(tmpdir(), 'synod-full-restart-'));
    const script = 'mount -t tmpfs -o size=20m tmpfs "$1" && exec "$2" "$3" "$1" "$4"';
    const args = [...NAMESPACE, 'sh', '-c', script, 'sh', root, process.execPath, RESTART_CHILD, durability];
    const { status, stdout, stderr } = spawnSync('unshare', args, { encoding: 'utf8', timeout: RUN_MS_MAX });
    rmSync(root, { recursive: true, force: true });
    assert.is(status, 0, stderr);
    assert.equal(JSON.parse(stdout), ['start 0', 'start 1', 'ERR_SYNOD_DISK_FULL']);
  });
}

if (canMount)
  test('a single node with a full disk rejects calls immediately, and recovers once space is freed', () => {
    const root = mkdtempSync(join(tmpdir(), 'synod-full-node-'));
    const script = `mkdir "$1/node-1" && mount -t tmpfs -o size=${NODE_SPACE} tmpfs "$1/node-1" && exec "$2" "$3" "$1" buffered`;
    const args = [...NAMESPACE, 'sh', '-c', script, 'sh', root, process.execPath, NODE_CHILD];
    const { status, stdout, stderr } = spawnSync('unshare', args, { encoding: 'utf8', timeout: RUN_MS_MAX });
    rmSync(root, { recursive: true, force: true });
    assert.is(status, 0, stderr);
    const full = 'ERR_SYNOD_DISK_FULL';
    assert.equal(JSON.parse(stdout) as FullNodeReport, {
      writes: [full, full],
      elsewhere: 'ok',
      stale: 'ok',
      linearizable: full,
      afterwards: 'ok',
    });
  });

test.run();
