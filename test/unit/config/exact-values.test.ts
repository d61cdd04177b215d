/** No source of settings may change a number, or take a path that only a shell would expand. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { findJsonProblem, isRounded } from '../../../src/base/json-problems.ts';
import { type ConfigSources, loadNodeConfig } from '../../../src/config/load.ts';
import type { NodeOptions } from '../../../src/config/types.ts';

const test = suite('config/exact-values');

const outcomeOf = ({ options, ...sources }: ConfigSources<NodeOptions>): Promise<string> =>
  loadNodeConfig({ ...sources, options: { id: 1, members: '1@127.0.0.1:1', durability: 'memory', ...options } }).then(
    () => 'accepted',
    (error: Error) => error.message,
  );

test('the shortest text of a fraction is exact, and one with further digits is not', async () => {
  await fc.assert(
    fc.property(fc.double({ noNaN: true, noDefaultInfinity: true }), (value) => {
      // Zero with a further digit is another number, which is exact.
      fc.pre(value !== 0);
      const text = value.toExponential();
      const longer = text.replace('e', `${text.includes('.') ? '' : '.'}${'0'.repeat(20)}1e`);
      return !isRounded(text, Number(text)) && isRounded(longer, Number(longer));
    }),
  );
});

const problemOf = (text: string): string | undefined => findJsonProblem(Buffer.from(text), 100);

test('only numbers and brackets outside strings count in JSON', () => {
  assert.is(problemOf(JSON.stringify([`"${'['.repeat(200)}`, '\\', '918756876419824312', 2 ** 53 - 1])), undefined);
  assert.match(String(problemOf('["\\\\", 1e-999]')), 'the number 1e-999 would be rounded');
  assert.match(String(problemOf(`${'['.repeat(101)}${']'.repeat(101)}`)), 'nested more than 100');
});

test('a flag or variable with a number that would be rounded is refused', async () => {
  const text = '{"owner":918756876419824312}';
  const problem = 'the number 918756876419824312 would be rounded; put it in quotes';
  assert.match(await outcomeOf({ flags: { machineOptions: text } }), `(flag --machine-options): ${problem}`);
  assert.match(await outcomeOf({ environment: { SYNOD_MACHINE_OPTIONS: text } }), problem);
  assert.match(await outcomeOf({ flags: { memoryBytesMax: '9007199254740993' } }), '"9007199254740993" is invalid');
});

test('a path with ~ or a variable is refused in every setting that takes a path', async () => {
  const braced = ['$', '{DATA_DIR}/synod'].join('');
  for (const name of ['directory', 'machine', 'tls.ca', 'tls.cert', 'tls.key', 'tls.revoked', 'client.access'])
    for (const path of [
      '~',
      '$data/x',
      '$HOME.d/x',
      '~/a',
      '~ann/a',
      braced,
      `/srv/a${braced}`,
      '$HOME/a',
      '/srv/$(POD)',
      '%APPDATA%\\a',
    ])
      assert.match(
        await outcomeOf({ flags: { [name]: path } }),
        /expands neither ~ nor variables .* write the full path/,
      );
  assert.match(await outcomeOf({ options: { directory: '~/a' } }), /^directory: Synod expands neither/);
  for (const machine of [
    './~/a',
    'C:\\Users\\RUNNER~1\\a',
    'routes/$id/a',
    'a$B',
    '50%/a%',
    `data:text/javascript,${braced}`,
  ])
    assert.is(await outcomeOf({ options: { machine } }), 'accepted', machine);
});

test.run();
