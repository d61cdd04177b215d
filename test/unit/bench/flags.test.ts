import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { DEFAULTS, FLAGS, helpText, parseFlags, SUITES } from '../../../bench/harness/flags.ts';
import { FlagError, kebabCase } from '../../../src/cli/args/flags.ts';

const test = suite('bench flags');

test('the default run is the headline suite, unless a flag concerns the others', () => {
  for (const args of [[], ['--shards', '8'], ['--html', 'a', '--sweep', '1,2'], ['--machine', 'a', '--only', 'b']])
    assert.equal(parseFlags(args).suites, ['headline'], args.join(' '));
  for (const args of [['all'], ['--smoke'], ['--list'], ['--only', 'lane'], ['--stages'], ['--sweep', '1,2']])
    assert.equal(parseFlags(args).suites, SUITES, args.join(' '));
});

test('the default run has the workers that an application gets, and the other suites have one', () => {
  assert.equal(
    [[], ['--workers', '2'], ['engine']].map((args) => parseFlags(args).workers),
    ['auto', 2, 1],
  );
});

test('suites run in the requested order', () => {
  assert.equal(parseFlags(['paxos', '--json', 'ring']).suites, ['paxos', 'ring']);
});

test('a value follows its flag or an equals sign', () => {
  assert.is(parseFlags(['--seconds', '0.5']).seconds, 0.5);
  assert.is(parseFlags(['--seconds=0.5']).seconds, 0.5);
  assert.equal(parseFlags(['--sweep', '1,2,16']).sweep, [1, 2, 16]);
  assert.is(parseFlags(['--workers', 'auto']).workers, 'auto');
  assert.is(parseFlags(['--workers=2']).workers, 2);
  assert.is(parseFlags(['--in-flight', '1']).inFlight, 1);
  assert.is(parseFlags(['--flush-bytes', '8192']).flushBytes, 8192);
  assert.is(parseFlags(['--durability', 'fs']).durability, 'fs');
});

test('a smoke run is short unless --seconds is given', () => {
  assert.ok(parseFlags(['--smoke']).seconds < DEFAULTS.seconds);
  assert.is(parseFlags(['--smoke', '--seconds', '9']).seconds, 9);
});

test('an invalid flag is reported with its name, value and range', () => {
  const mistakes: [string[], RegExp][] = [
    [['--nonsense'], /--nonsense.*--help/],
    [['--toString'], /--toString/],
    [['nosuite'], /nosuite.*ring, paxos/],
    [['--replicas', '2'], /--replicas: expected an odd number from 1 to 15, got '2'/],
    [['--replicas', '17'], /--replicas: expected .*got '17'/],
    [['--payload', '47'], /--payload: expected .*48 to 65536.*got '47'/],
    [['--payload', '52'], /--payload: expected .*a multiple of 8.*got '52'/],
    [['--payload', '64.5'], /--payload: expected .*got '64.5'/],
    [['--seconds', '-1'], /--seconds: expected .*got '-1'/],
    [['--seconds', '1e9'], /--seconds: expected .*got '1e9'/],
    [['--seconds'], /'--seconds <value>' argument missing/],
    [['--sweep', '1,,2'], /--sweep: expected .*got '1,,2'/],
    [['--durability', 'tape'], /--durability: expected .*direct.*got 'tape'/],
    [['--flush-bytes', '5000'], /--flush-bytes: expected .*got '5000'/],
    [['--workers', '0'], /--workers: expected .*auto.*got '0'/],
    [['engine', '--config', 'a'], /--config: applies only to the default run; leave out 'engine'/],
    [['--json', '--compare', 'a'], /--compare: .*--save/],
    [['--json=yes'], /unknown option '--json=yes'/],
    [['--directory', ''], /--directory: expected .*got ''/],
  ];
  for (const [args, expected] of mistakes) {
    assert.throws(
      () => parseFlags(args),
      (error: unknown) => error instanceof FlagError && expected.test(error.message),
      args.join(' '),
    );
  }
});

test('the help names every flag', () => {
  for (const { name } of FLAGS) assert.ok(helpText().includes(`--${kebabCase(name)}`));
});

test.run();
