import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { findJsonProblem, isNoDouble } from '../../../src/base/json-problems.ts';

const test = suite('base/json-problems');
const problemOf = (text: string): string | undefined => findJsonProblem(Buffer.from(text), 1000, isNoDouble);

test('a double is accepted as any language prints it', async () => {
  await fc.assert(
    fc.property(fc.double({ noNaN: true, noDefaultInfinity: true }), (value) =>
      [value.toExponential(), value.toExponential(16).toUpperCase()].every((text) => !problemOf(`{"a":[${text}]}`)),
    ),
  );
  for (const text of ['-9007199254740991', '1.50000000000000000000', '0e999', '0.10000000000000001', '[true,false]'])
    assert.is(problemOf(text), undefined, text);
});

test('a number that no double stands for is found', () => {
  const long = ['9007199254740993', '-1234567890123456789', '9007199254740993.0', '0.1234567890123456789'];
  for (const text of [...long, '1.0000000000000001', '1E400', '-1e-400', '3e-324'])
    assert.match(String(problemOf(`{"\\"":[1,${text}]}`)), `the number ${text} would be rounded`);
  assert.match(String(problemOf('9007199254740992')), 'is 2^53 or more in size');
});

test('the limit of nesting counts only what is open', () => {
  assert.is(problemOf(`${'['.repeat(999)}${'{},[],'.repeat(2000)}1${']'.repeat(999)}`), undefined);
  assert.match(String(problemOf('[{"a":'.repeat(501))), 'nested more than 1000');
});

test.run();
