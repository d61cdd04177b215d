/** Keeps `npm ci` free of warnings on the oldest supported Node.js. */
import { readFileSync } from 'node:fs';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';

const test = suite('architecture/lock-file');

test('the lock file omits the engines of the bundled Lua, which npm restores when it updates dependencies', () => {
  const { packages } = JSON.parse(readFileSync(new URL('../../../package-lock.json', import.meta.url), 'utf8'));
  assert.not(
    'engines' in packages['node_modules/lua-redis-wasm'],
    'Delete "engines" from lua-redis-wasm in package-lock.json. native/bundler/lua-package.ts gives the reason.',
  );
});

test.run();
