import assert from 'node:assert/strict';
import { resolve } from 'node:path';
import { promisify } from 'node:util';
import webpack from 'webpack';
import settings from './webpack-settings.mjs';

const stats = await promisify(webpack)({
  ...settings,
  mode: 'none',
  entry: { example: './example.mjs', locked: './locked.mjs' },
  output: { path: resolve('out'), filename: '[name].cjs' },
});
const { errors, modules } = stats.toJson();
assert.deepEqual(errors, []);
assert.deepEqual(
  modules.map(({ name }) => name).filter((name) => name.includes('node_modules')),
  [],
);
