/** Tests that the wire codes of link reasons are unique and round-trip. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { REASONS, type Reason, reasonOf } from '../../../src/api/link-reasons.ts';

const test = suite('api/link-reasons');

test('every reason has a unique code that fits its field in the hello and the status block', () => {
  const codes = Object.values(REASONS).map(({ code }) => code);
  assert.is(new Set(codes).size, codes.length);
  assert.ok(codes.every((code) => code > 0 && code < 2 ** 15));
});

test('a reason round-trips through its code', () => {
  for (const reason of Object.keys(REASONS) as Reason[]) assert.is(reasonOf(REASONS[reason].code), reason);
});

test('an unknown code from a later version is treated as a closed connection', () => {
  assert.is(reasonOf(9999), 'closed');
});

test.run();
