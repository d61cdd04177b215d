/** Shows that the rule which ties contracts to tests can fail. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { contractViolations } from '../architecture/contracts.ts';
import { parse } from '../architecture/source-file.ts';

// The numbers are assembled at run time, so that this file does not count as a test of those contracts.
const NUMBER = ['Z', '1'].join('');
const PATH = 'src/paxos/replica.ts';
const ensuring = parse(PATH, `/**\n * ensures  ${NUMBER}: it holds\n */\n`);
const requiring = parse(PATH, `if (CONTRACTS) requires(a,\n '${NUMBER}: it must hold');\n`);
const unit = parse('test/unit/paxos/replica.test.ts', `test('${NUMBER}: holds', () => {});\n`);
const property = parse('test/property/replica.property.test.ts', `test('(${NUMBER}) holds', () => {});\n`);
const longer = parse('test/unit/paxos/other.test.ts', `test('${NUMBER}0: holds', () => {});\n`);

const test = suite('house: contracts');

test('an ensures contract needs a unit test and a property test, and a requires contract needs a unit test', () => {
  assert.is(contractViolations([ensuring], []).length, 2);
  assert.is(contractViolations([ensuring], [unit]).length, 1);
  assert.is(contractViolations([ensuring], [property]).length, 1);
  assert.equal(contractViolations([ensuring], [unit, property]), []);
  assert.is(contractViolations([requiring], [property]).length, 1);
  assert.equal(contractViolations([requiring], [unit]), []);
  assert.is(contractViolations([ensuring], [longer, property]).length, 1, 'a longer number is another one');
});

test.run();
