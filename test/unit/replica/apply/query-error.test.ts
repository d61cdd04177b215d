/** What is told of a query that threw: its message, as far as there is one and room for it. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { encodeMessage } from '../../../../src/replica/apply/query-error.ts';

const test = suite('replica/apply/query-error');

function told(thrown: unknown, capacity = 64): string {
  const target = new Uint8Array(64);
  return new TextDecoder().decode(target.slice(0, encodeMessage(thrown, target, capacity)));
}

test('an error tells its message, anything else itself, cut to the room that there is', () => {
  assert.is(told(new Error('no such key')), 'no such key');
  assert.is(told('text'), 'text');
  assert.is(told(new Error('no such key'), 7), 'no such');
});

test('what has no text says so', () => {
  assert.match(told(Object.create(null)), /no message/);
});

test.run();
