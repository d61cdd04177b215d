/** Tests that a thread pool runs this package's modules. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { moduleUrl } from '../../../src/platform/module-url.ts';
import { makeThreadPool } from '../../../src/platform/thread-pool.ts';

const test = suite('platform/thread-pool');

test('a function of a module runs on a thread of its own', async () => {
  const pool = makeThreadPool({ filename: moduleUrl('src/platform/os').href, maxThreads: 1 });
  const flush = (await pool.run('win32', { name: 'mediumFlushOf' })) as object;
  assert.equal(flush, { openFlag: 0, means: 'FlushFileBuffers' });
  await pool.close();
});

test.run();
