/** The framing of Redis requests. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { borrowBuffer } from '../../../../src/base/buffer-pool.ts';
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

test('an announced length gets its room only once a good part has arrived', () => {
  const parser = new RequestParser();
  const receive = (chunk: Buffer): number => {
    parser.push(chunk);
    assert.not.ok(parser.next(1 << 21));
    return parser.heldBytes;
  };
  receive(Buffer.from('*1\r\n$1000000\r\n'));
  assert.ok(receive(Buffer.alloc(1000)) < 4000);
  const sizes = new Set(Array.from({ length: 19 }, () => receive(Buffer.alloc(50_000))));
  assert.ok(sizes.size <= 3, `${[...sizes]}`);
});

test('a joined request is overwritten only if the parser reuses buffers, and only after it is consumed', () => {
  const text = 'x'.repeat(50_000);
  const input = Buffer.from(`*1\r\n$${text.length}\r\n${text}\r\n`);
  const survives = (reusesBuffers: boolean, end: 'consume' | 'clear'): boolean => {
    const parser = new RequestParser(reusesBuffers);
    parser.push(input.subarray(0, 30_000));
    parser.push(input.subarray(30_000));
    assert.ok(parser.next(1 << 20));
    const [argument, { length }] = [parser.argument(0), parser.bytes];
    parser[end]();
    borrowBuffer(length).fill(0);
    return argument.toString() === text;
  };
  assert.equal([survives(false, 'consume'), survives(true, 'clear'), survives(true, 'consume')], [true, true, false]);
});

test.run();
