/** The preload of `npm run verify -- cores` must reach the defaults, or that check would only repeat `npm test`. */
import { execFileSync } from 'node:child_process';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';

const test = suite('many cores');

test('with the preload, Synod finds 16 usable cores', () => {
  const cores = new URL('../../../src/platform/cores.js', import.meta.url);
  const program = `import('${cores}').then(({ usableCores }) => process.stdout.write(String(usableCores())))`;
  const env = { NODE_OPTIONS: `--import=${new URL('../../support/many-cores.js', import.meta.url)}` };
  assert.is(execFileSync(process.execPath, ['-e', program], { env, encoding: 'utf8' }), '16');
});

test.run();
