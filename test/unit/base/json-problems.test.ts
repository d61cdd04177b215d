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

test('a double is accepted with the digits that real libraries have printed', () => {
  const printed = {
    'RapidJSON 1.1': ['0.13387664401253275', '0.0006079551531001926', '275.37771434183005', '12345678901234567000.0'],
    'Java 17': ['2.03232097857192992E17', '3.8245308408134393E25', '4.9E-324'],
    '%.17g': ['0.30618667602539062', '4.9406564584124654e-324'],
    '%.18e': ['1.338766440125327417e-01', '5.000009536743164062e-01'],
    '%.15f': ['451.214903844538185'],
    'Decimal(0.1)': ['0.1000000000000000055511151231257827021181583404541015625'],
  };
  for (const [library, texts] of Object.entries(printed)) assert.is(problemOf(`[${texts}]`), undefined, library);
});

test('a whole number of up to 17 digits is not rounded, however it is written', () => {
  for (const text of ['9007199254740995.0', '-12345678901234567.00', '1.2345678901234567e16', '99999999999999999.0'])
    assert.match(String(problemOf(text)), 'would be rounded', text);
  for (const text of ['9007199254740996.0', '-12345678901234568.00', '1.2345678901234568e+16', '9.876543210987654e16'])
    assert.is(problemOf(text), undefined, text);
});

test('a number that no double stands for is found', () => {
  const long = ['9007199254740993', '-1234567890123456789', '9007199254740993.0', '0.1234567890123456789'];
  for (const text of [...long, '1.0000000000000001', '1E400', '-1e-400', '3e-324'])
    assert.match(String(problemOf(`{"\\"":[1,${text}]}`)), `the number ${text} would be rounded`);
  for (const text of [
    '1234567890.12345678',
    `0.${'3'.repeat(200)}`,
    '1.2345678901234567e400',
    '1.2345678901234567e-400',
  ])
    assert.match(String(problemOf(text)), 'would be rounded');
  assert.match(String(problemOf('9007199254740992')), 'is 2^53 or more in size');
});

test('the limit of nesting counts only what is open', () => {
  assert.is(problemOf(`${'['.repeat(999)}${'{},[],'.repeat(2000)}1${']'.repeat(999)}`), undefined);
  assert.match(String(problemOf('[{"a":'.repeat(501))), 'nested more than 1000');
});

test.run();
