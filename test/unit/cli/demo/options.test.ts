import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SESSION_INFLIGHT_MAX } from '../../../../src/base/limits.ts';
import { FlagError, kebabCase } from '../../../../src/cli/args/flags.ts';
import { DEMO_SETTINGS } from '../../../../src/cli/demo/options.ts';
import { parseDemoOptions } from '../../../support/parse-flags.ts';

const test = suite('demo options');

const refused = (pattern: RegExp) => (error: unknown) => error instanceof FlagError && pattern.test(error.message);

test('the defaults are 3 replicas, 4 shards, 64 bytes, 100,000 keys and 10 seconds', () => {
  const options = parseDemoOptions([]);
  assert.equal([options.replicas, options.shards, options.workers], [3, 4, 1]);
  assert.equal([options.payload, options.keys, options.seconds], [64, 100_000, 10]);
  assert.equal([options.durability, options.directory, options.json], ['auto', undefined, false]);
});

test('the demo has exactly the documented flags', () => {
  const names = DEMO_SETTINGS.map(({ name }) => kebabCase(name)).join(' ');
  assert.is(names, 'replicas shards workers payload keys seconds in-flight durability directory seed dashboard json');
});

test('workers are a number up to the shard count, or one per group', () => {
  assert.is(parseDemoOptions(['--workers', '4']).workers, 4);
  assert.is(parseDemoOptions(['--workers', '4']).workers, 4);
  assert.throws(() => parseDemoOptions(['--workers', '5']), refused(/--workers: .*1 to 4 with 4 shards, got '5'/));
});

test('every shard needs keys and at least one command in flight', () => {
  assert.throws(() => parseDemoOptions(['--keys', '15']), refused(/--keys: .*16 to.*'15'/));
  assert.throws(() => parseDemoOptions(['--in-flight', '3']), refused(/--in-flight: .*4 to.*'3'/));
  assert.is(parseDemoOptions(['--in-flight', '1', '--shards', '1']).inFlight, 1);
});

test('a lane cannot have more commands in flight than its session stores replies for', () => {
  const max = SESSION_INFLIGHT_MAX;
  assert.is(parseDemoOptions(['--shards', '1', '--in-flight', `${max}`]).inFlight, max);
  assert.throws(() => parseDemoOptions(['--shards', '1', '--in-flight', `${max + 1}`]), refused(/--in-flight/));
});

test.run();
