/** The framing of Redis requests. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RequestParser } from '../../../../src/server/resp/parser.ts';

const test = suite('server/resp/parser');

function firstArgument(input: string): string {
  const parser = new RequestParser();
  parser.push(Buffer.from(input));
  assert.ok(parser.next(1024));
  return parser.argument(0).toString();
}

test('an argument must end where its length says', () => {
  assert.is(firstArgument('*1\r\n$4\r\nPING\r\n'), 'PING');
  assert.throws(() => firstArgument('*1\r\n$3\r\nPING\r\n'), /expected CRLF/);
});

test.run();
