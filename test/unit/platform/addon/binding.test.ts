/** Tests which addons the loader accepts, and its reasons for rejecting others. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import {
  describeNative,
  layoutVersion,
  loadNative,
  mismatchOf,
  NATIVE_LAYOUT,
} from '../../../../src/platform/addon/binding.ts';

const test = suite('platform/addon/binding');

const { binding, reason } = loadNative('auto');

test('off loads nothing and says so', () => {
  assert.equal(loadNative('off'), { binding: undefined, reason: "disabled by native: 'off'" });
});

test('loading reports the path of the addon, or why it is unavailable', () => {
  if (binding === undefined) assert.match(reason, /was not found|ABI|constants|Error/);
  else assert.match(reason, /\.node$/);
});

test('the startup message says whether the addon or the fallbacks are used', () => {
  if (binding !== undefined) assert.match(describeNative({ binding, reason }), /^native addon [\w-]+\.node$/);
  const line = describeNative(loadNative('off'));
  assert.is(line, "using the slower TypeScript fallbacks (native addon: disabled by native: 'off')");
});

test('required throws exactly when auto finds no addon', () => {
  if (binding === undefined) assert.throws(() => loadNative('required'), /npm run build/);
  else assert.ok(loadNative('required').binding !== undefined);
});

test('refuses an addon of another ABI or with different constants', () => {
  const layout = layoutVersion(NATIVE_LAYOUT);
  const other = layoutVersion({ ...NATIVE_LAYOUT, LOG_BLOCK_BYTES: 512 });
  if (binding !== undefined) assert.is(mismatchOf(binding), '');
  assert.match(mismatchOf({ abi: () => 0, layoutVersion: () => layout }), /ABI 0/);
  const abi = Number(/ABI 0, but (\d+)/.exec(mismatchOf({ abi: () => 0, layoutVersion: () => layout }))?.[1]);
  assert.is(mismatchOf({ abi: () => abi, layoutVersion: () => layout }), '');
  assert.match(mismatchOf({ abi: () => abi, layoutVersion: () => other }), /different constants/);
});

test('refuses the addon of 0.11, whose RunBuffer lacks a field', () => {
  assert.match(mismatchOf({ abi: () => 23, layoutVersion: () => layoutVersion(NATIVE_LAYOUT) }), /ABI 23/);
});

test('the layout version changes with a value, a name, or the assignment of values to names', () => {
  const versions = [{ A: 1, B: 2 }, { A: 1, B: 3 }, { A: 1, C: 2 }, { A: 2, B: 1 }, { A: 1 }, {}].map(layoutVersion);
  assert.is(new Set(versions).size, versions.length);
  assert.ok(
    versions.every((version) => version >= 0),
    'a negative one would be an errno',
  );
});

(binding === undefined ? test.skip : test)('probes a path: what it takes, and what survives there', () => {
  const here = binding!.probePath('.');
  assert.is(typeof here.direct, 'boolean');
  assert.ok(here.locks);
  assert.not(here.volatile && here.direct, 'direct writes to what forgets are not offered');
  assert.is(binding!.probePath('/no such directory').direct, false);
});

(binding === undefined ? test.skip : test)('the clock advances and starts where the machine did', () => {
  const words = new Float64Array(new SharedArrayBuffer(32));
  const id = binding!.attach(new Uint8Array(words.buffer));
  binding!.clockMs(id, 2);
  const first = words[2];
  assert.ok(first > 0);
  while (words[2] === first) binding!.clockMs(id, 2);
  assert.ok(words[2] > first);
  binding!.clockMs(id, 4);
  assert.equal([...words.subarray(0, 2), words[3]], [0, 0, 0], 'outside its memory it writes nothing');
  binding!.detach(id);
  const last = words[2];
  binding!.clockMs(id, 2);
  assert.is(words[2], last, 'detached memory is not written');
});

test.run();
