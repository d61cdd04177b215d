/** The message that a caller receives when a query throws. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { encodeMessage } from '../../../../src/replica/apply/query-error.ts';

const test = suite('replica/apply/query-error');

function told(thrown: unknown, capacity = 64): string {
  const target = new Uint8Array(64);
  return new TextDecoder().decode(target.slice(0, encodeMessage(thrown, target, capacity)));
}

test('an error is encoded as its message and any other value as its text, truncated to the capacity', () => {
  assert.is(told(new Error('no such key')), 'no such key');
  assert.is(told('text'), 'text');
  assert.is(told(new Error('no such key'), 7), 'no such');
});

test('a thrown value that cannot be converted to text gets a fixed message', () => {
  assert.match(told(Object.create(null)), /no message/);
});

test.run();
