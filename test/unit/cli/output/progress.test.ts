/** Tests the progress line, which appears after two seconds and is erased at the end. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { formatBytes } from '../../../../src/base/format-bytes.ts';
import { Progress, withProgress } from '../../../../src/cli/output/progress.ts';

const CLEARED = '\r\x1b[K';

function make(isTTY: boolean) {
  const world = { ms: 5000, written: [] as string[] };
  const write = (text: string): unknown => world.written.push(text);
  const progress = new Progress({ stream: { isTTY, columns: 24, write }, now: () => world.ms });
  return { world, progress };
}

const test = suite('cli/output/progress');

test('short work prints nothing, and long work prints a line that is updated and then erased', () => {
  const { world, progress } = make(true);
  progress.update(() => 'reading');
  progress.end();
  assert.equal(world.written, []);
  for (const after of [2000, 10, 240]) {
    world.ms += after;
    progress.update(() => `record ${world.ms} of very many`);
  }
  progress.end();
  assert.equal(world.written, [`${CLEARED}2 s: record 7000 of ver`, `${CLEARED}2 s: record 7250 of ver`, CLEARED]);
});

test('nothing is printed unless the stream is a terminal', () => {
  const { world, progress } = make(false);
  world.ms += 9000;
  progress.update(() => 'reading');
  progress.end();
  assert.equal(world.written, []);
});

test('sizes are formatted with binary units', () => {
  assert.equal([0, 1023, 1536, 5 * 2 ** 30].map(formatBytes), ['0 B', '1023 B', '1.5 KiB', '5 GiB']);
});

test('withProgress passes on the result or the error of the work', async () => {
  const { progress } = make(true);
  assert.is(await withProgress(() => '', Promise.resolve(7), progress), 7);
  const failed = await withProgress(() => '', Promise.reject(new Error('no')), progress).catch(
    ({ message }) => message,
  );
  assert.is(failed, 'no');
});

test.run();
