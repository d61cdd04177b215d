/** The buffers of replies are reused, but never while a socket may still read them. */
import type { Socket } from 'node:net';
import { Writable } from 'node:stream';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { borrowBuffer, returnBuffer } from '../../../../src/base/buffer-pool.ts';
import { OutputQueue } from '../../../../src/server/resp/output-queue.ts';

const test = suite('server/resp/output-queue');

/** A queue on a socket that reads each chunk only when `drain` is called. */
function slowQueue(beforeRead = (): void => {}): { queue: OutputQueue; drain(): Promise<string> } {
  const writes: { chunk: Buffer; done(): void }[] = [];
  const socket = new Writable({ write: (chunk, _, done) => void writes.push({ chunk, done }) });
  const drain = async (): Promise<string> => {
    let text = '';
    for (let write = writes.shift(); write !== undefined; write = writes.shift()) {
      beforeRead();
      text += write.chunk.toString('latin1');
      write.done();
      await new Promise(setImmediate);
    }
    return text;
  };
  return { queue: new OutputQueue(socket as Socket, () => {}), drain };
}

test('a buffer is lent again only after its write has completed', async () => {
  const { queue, drain } = slowQueue();
  const replies = ['a', 'b', 'c'].map((letter) => {
    const reply = borrowBuffer(20_000).fill(letter);
    queue.write([reply], reply.length);
    return reply;
  });
  assert.is(await drain(), ['a', 'b', 'c'].map((letter) => letter.repeat(20_000)).join(''));
  const reused = new Set(replies.map(() => borrowBuffer(20_000).buffer));
  assert.ok(replies.every(({ buffer }) => reused.has(buffer)));
});

test('a reply that is written in portions is lent again only after the last one', async () => {
  const sizes = [700_000, 5000, 1 << 18, 700_000, 5000, 20_000];
  const { queue, drain } = slowQueue(() => {
    for (const scribbled of sizes.map((size) => borrowBuffer(size))) returnBuffer(scribbled.fill('!'));
  });
  const replies = sizes.map((size, i) => borrowBuffer(size).fill(`${i}`));
  for (const reply of replies) queue.write([reply], reply.length);
  assert.ok((await drain()) === sizes.map((size, i) => `${i}`.repeat(size)).join(''));
  const reused = new Set([1, 2, 3, 4].map(() => borrowBuffer(700_000).buffer));
  assert.ok(reused.has(replies[0].buffer) && reused.has(replies[3].buffer));
});

test('short parts are joined byte for byte', async () => {
  const { queue, drain } = slowQueue();
  const texts = [':1\r\n', '\xff'.repeat(600), '\xe9'.repeat(300), 'x'.repeat(5000), '\x80'];
  const parts = texts.map((text, i) => (i % 2 === 0 ? text : borrowBuffer(text.length).fill(text, 'latin1')));
  queue.write(parts, texts.join('').length);
  borrowBuffer(5000).fill(0);
  assert.is(await drain(), texts.join(''));
});

test('only borrowed memory is taken back, and only once', () => {
  const [own, borrowed] = [Buffer.alloc(50_000), borrowBuffer(50_000)];
  for (const buffer of [own, borrowed, borrowed]) returnBuffer(buffer);
  assert.is(borrowBuffer(50_000).buffer, borrowed.buffer);
  assert.not.ok([own.buffer, borrowed.buffer].includes(borrowBuffer(50_000).buffer));
});

test.run();
