/**
 * Bad blocks of persistent memory, on tmpfs. A store beyond the end of a mapped file raises SIGBUS, as one to a bad block
 * does. test/platforms/guest uses the kernel's real list of bad blocks.
 */
import { spawnSync } from 'node:child_process';
import { readdirSync, statSync, truncateSync } from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LOG_BLOCK_BYTES, LOG_SEGMENT_BYTES } from '../../src/base/limits.ts';
import { ExtentFile, extentIn } from '../../src/storage/wal/extent.ts';
import { segmentFileName } from '../../src/storage/wal/segment-reader.ts';
import { type DoubleBinding, loadDouble } from './double.ts';
import { LogBench, nativeVariants, type Variant } from './log-bench.ts';

const { EIO } = constants.errno;

function testBadBlocks(binding: DoubleBinding, variant: Variant): void {
  const test = suite<{ log: LogBench }>('native/bad-blocks');
  test.before.each((context) => {
    context.log = new LogBench(binding, variant);
  });
  test.after.each(({ log }) => log.end());

  test('a store that faults fails the log, and the segment and its extent end before that submission', ({ log }) => {
    const path = join(log.directory, segmentFileName(0));
    new ExtentFile(log.directory).raise(LOG_SEGMENT_BYTES);
    log.submit(1);
    truncateSync(path, 3 * LOG_BLOCK_BYTES);
    log.device.submit(0, 2 * LOG_BLOCK_BYTES, 2 * LOG_BLOCK_BYTES, 0, true);
    assert.is(log.device.error(), EIO);
    assert.is(log.device.durableCount(), 1);
    assert.is(statSync(path).size, 2 * LOG_BLOCK_BYTES);
    assert.is(extentIn(readdirSync(log.directory)), 2 * LOG_BLOCK_BYTES);
    assert.is(log.blockInFile(1), 1);
  });

  test('a segment that has lost durable writes stays shorter than its extent', ({ log }) => {
    const path = join(log.directory, segmentFileName(0));
    new ExtentFile(log.directory).raise(LOG_SEGMENT_BYTES);
    log.submit(1);
    truncateSync(path, LOG_BLOCK_BYTES);
    log.device.submit(0, 2 * LOG_BLOCK_BYTES, 2 * LOG_BLOCK_BYTES, 0, true);
    assert.is(log.device.error(), EIO);
    assert.is(statSync(path).size, LOG_BLOCK_BYTES);
    assert.is(extentIn(readdirSync(log.directory)), LOG_SEGMENT_BYTES);
  });

  test('a file that cannot be read is set aside, and the log continues in another one', ({ log }) => {
    const header = new Uint8Array(LOG_BLOCK_BYTES).fill(0xee);
    // Both spare files are used up by the first two segments.
    log.medium.mediumFail('pread:fill', 1, EIO);
    for (const segment of [1, 2, 3]) log.device.openSegment(segment * LOG_SEGMENT_BYTES, header);
    assert.is(log.device.error(), 0);
    assert.is(log.blockInFile(0, 2 * LOG_SEGMENT_BYTES), 0xee);
    assert.equal(
      readdirSync(log.directory).filter((name) => name.startsWith('bad-')),
      ['bad-blocks-0'],
    );
  });

  test('any other SIGBUS has its usual effect', () => {
    const run = (before: string) => {
      const program = `${before}
        const [{ loadDouble }, { LogBench }] = await Promise.all(process.argv.slice(1).map((url) => import(url)));
        new LogBench(loadDouble(), ${JSON.stringify(variant)}).end();
        process.kill(process.pid, 'SIGBUS');
        setTimeout(() => {}, 60_000);`;
      const modules = ['./double.js', './log-bench.js'].map((name) => new URL(name, import.meta.url).href);
      const command = [process.execPath, '--input-type=module', '-e', program, ...modules];
      return spawnSync('sh', ['-c', 'ulimit -c 0; exec "$@"', 'sh', ...command]);
    };
    assert.is(run('').signal, 'SIGBUS');
    assert.is(run("process.on('SIGBUS', () => process.exit(7));").status, 7);
  });
  test.run();
}

const binding = loadDouble();
const variant = binding && nativeVariants(binding).find(({ mode }) => mode === 'dax');
if (binding !== undefined && variant !== undefined) testBadBlocks(binding, variant);
else {
  const test = suite('native/bad-blocks');
  test.skip('needs a compiler and a tmpfs', () => {});
  test.run();
}
