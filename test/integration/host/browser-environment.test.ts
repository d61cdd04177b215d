/** Importing the package under a test runner's browser environment gives a clear error. */
import { spawnSync } from 'node:child_process';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';

const test = suite('browser environment');
const INDEX = new URL('../../../src/index.js', import.meta.url).href;

test('the package reports a browser environment before anything else fails', () => {
  // Jest takes TextEncoder only from the program. Node's own modules need it, so it goes after they are loaded.
  const program = `require('node:http').WebSocket; delete globalThis.TextEncoder; import('${INDEX}').catch((error) => console.log(error.message));`;
  assert.match(
    spawnSync(process.execPath, ['-e', program], { encoding: 'utf8' }).stdout,
    /^Synod needs a Node.js environment/,
  );
});

test.run();
