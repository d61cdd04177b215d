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
import { loadDouble } from '../../native/double.ts';
import type { FullDiskReport } from './full-disk-child.ts';
import type { FullNodeReport } from './full-node-child.ts';

const NAMESPACE = ['--user', '--map-root-user', '--mount'];
const RUN_MS_MAX = 150_000;

const test = suite('integration/durability/full-disk');

/** False if the system forbids namespaces. */
const canMount = spawnSync('unshare', [...NAMESPACE, 'true']).status === 0;

/** Runs a child in a temporary folder with a volume of `size` at `mountPoint`, and returns the JSON that it prints. */
function runOnVolume(child: string, size: string, durability: string, mountPoint = '.'): unknown {
  const root = mkdtempSync(join(tmpdir(), 'synod-full-disk-'));
  const script = `mkdir -p "$1" && mount -t tmpfs -o size=${size} tmpfs "$1" && shift && exec "$@"`;
  const command = [process.execPath, fileURLToPath(new URL(`./${child}.js`, import.meta.url)), root, durability];
  const args = [...NAMESPACE, 'sh', '-c', script, 'sh', join(root, mountPoint), ...command];
  const { status, stdout, stderr } = spawnSync('unshare', args, { encoding: 'utf8', timeout: RUN_MS_MAX });
  rmSync(root, { recursive: true, force: true });
  assert.is(status, 0, stderr);
  return JSON.parse(stdout);
}

for (const durability of canMount ? ['buffered', 'fs'] : []) {
  test(`${durability}: a full disk rejects commands but serves reads, and writes resume once space is freed`, () => {
    const report = runOnVolume('full-disk-child', '360m', durability) as FullDiskReport;
    assert.ok(report.refused > 0);
    assert.equal([report.otherErrors, report.downs], [[], 0], 'no worker ends');
    assert.is(report.readWhileFull, 'ok');
    assert.match(report.warnings.join('\n'), 'has no space');
    assert.match(report.warnings.join('\n'), 'is healthy again');
    assert.is(report.found, report.acknowledged);
  });

  test(`${durability}: a disk that the log has filled is freed, and default settings then never fill it`, () => {
    const report = runOnVolume('small-disk-child', '400m', durability);
    assert.equal(report, { kept: 'kept', errors: [] });
  });

  test(`${durability}: the growth of a first segment is refused at once or not at all`, () => {
    const report = runOnVolume('growth-child', '64m', durability);
    assert.equal(report, ['refused at once', 'refused at once', 'grown']);
  });

  test(`${durability}: a log that has hardly been written starts again on a full disk`, () => {
    const report = runOnVolume('full-restart-child', '20m', durability);
    assert.equal(report, ['start 0', 'start 1', 'ERR_SYNOD_DISK_FULL']);
  });

  test(`${durability}: rewind files give way to whatever needs their space`, () => {
    assert.equal(runOnVolume('rewind-disk-child', '160m', durability, 'volume'), {
      ...{ snapshot: 'freed', write: 'freed', start: 'freed', resharding: 'freed' },
      'hopeless resharding': ['ERR_SYNOD_DISK_FULL', 64],
    });
  });
}

if (canMount && loadDouble() !== undefined)
  test('two growths leave the headroom even without fallocate, and a retry does not count its space twice', () => {
    const one = ['grown', 'refused at once'];
    assert.equal(runOnVolume('headroom-child', '64m', 'buffered'), {
      interrupted: one,
      unsupported: one,
      unimplemented: one,
      retried: ['refused late', 'grown'],
    });
  });

if (canMount)
  test('a single node with a full disk rejects calls immediately, and recovers once space is freed', () => {
    const report = runOnVolume('full-node-child', '150m', 'buffered', 'node-1');
    const full = 'ERR_SYNOD_DISK_FULL';
    assert.equal(report as FullNodeReport, {
      writes: [full, full],
      elsewhere: 'ok',
      stale: 'ok',
      linearizable: full,
      afterwards: 'ok',
    });
  });

test.run();
