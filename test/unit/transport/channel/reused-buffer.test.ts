/** Sockets that read into one buffer. These tests fail if Node.js changes the fields that the module relies on. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { readIntoOneBuffer } from '../../../../src/transport/channel/reused-buffer.ts';
import { duplexPair } from '../../../support/duplex-pair.ts';
import { withSockets } from '../../../support/socket-ends.ts';
import { until } from '../../../support/until.ts';

const test = suite('transport/channel/reused-buffer');

for (const kind of ['tcp', 'tls'] as const) {
  test(`both ends of a ${kind} connection read all bytes in order into one buffer, and see the end`, () =>
    withSockets(kind, async (ends) => {
      const sent = randomBytes(300_000);
      const received = ends.map((end) => {
        const seen = { chunks: [] as Buffer[], bytes: 0 };
        const buffer = new Uint8Array(new SharedArrayBuffer(5000));
        const isReused = readIntoOneBuffer(end, buffer, (size) => {
          seen.chunks.push(Buffer.from(buffer.subarray(0, size)));
          seen.bytes += size;
          return true;
        });
        assert.ok(isReused);
        end.resume();
        return seen;
      });
      for (const end of ends) end.write(sent);
      await until(() => received.every(({ bytes }) => bytes === sent.length));
      for (const { chunks } of received) assert.ok(Buffer.concat(chunks).equals(sent));
      ends[0].end();
      await once(ends[1], 'end');
    }));
}

test('a stream that is not a socket goes on emitting data', async () => {
  const [left, right] = duplexPair();
  assert.not.ok(readIntoOneBuffer(right, new Uint8Array(64), () => true));
  left.write('plain');
  assert.is(String(await once(right, 'data')), 'plain');
});

test.run();
