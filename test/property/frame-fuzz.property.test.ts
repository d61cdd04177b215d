/** Feeds arbitrary bytes to the receiving side of a connection. It must never throw or deliver an invalid frame. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { REASONS, type Reason } from '../../src/api/status/link-reasons.ts';
import { crc32c } from '../../src/base/crc32c.ts';
import { BURST_DATA, BURST_HEADER_BYTES, BURST_NOTE, BurstHeaders } from '../../src/transport/channel/burst.ts';
import { decodeHello, encodeHello, HELLO_BYTES, type Hello } from '../../src/transport/connection/hello.ts';
import { STREAM_CONTROL } from '../../src/transport/transport.ts';
import { FuzzTarget, fuzzFrames } from '../faults/fuzz/frame-fuzz.ts';

const test = suite('property/frame-fuzz');

test('any bytes in any chunks are accepted, rejected or left waiting for more', async () => {
  await fc.assert(
    fc.property(fc.array(fc.uint8Array({ minLength: 1, maxLength: 300 }), { maxLength: 20 }), (chunks) => {
      const target = new FuzzTarget();
      for (const chunk of chunks) if (!target.feed(chunk)) target.connect();
      assert.is(target.delivered, 0);
    }),
    { numRuns: 200 },
  );
});

test('any body with a valid header and checksum delivers only valid frames', async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ minLength: 64, maxLength: 640 }), fc.boolean(), (bytes, isNote) => {
      const body = bytes.subarray(0, bytes.length - (bytes.length % 64));
      const headers = new BurstHeaders(1, 17, STREAM_CONTROL);
      headers.write(isNote ? BURST_NOTE : BURST_DATA, body.length, crc32c(body, 0, body.length, 0), 0);
      const target = new FuzzTarget();
      target.feed(Buffer.concat([headers.bytes.subarray(0, BURST_HEADER_BYTES), body]));
      assert.is(target.bursts, 1);
    }),
    { numRuns: 500 },
  );
});

test('mutated frames are rejected for many different reasons, and valid ones among them are delivered', async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 2 ** 31 - 1 }), (seed) => {
      // Most rejections have one reason, and 2000 frames would occasionally meet no other.
      const { target } = fuzzFrames(seed, 10_000);
      assert.ok(target.delivered > 0);
      assert.ok(target.verdicts.size >= 2);
    }),
    { numRuns: 4 },
  );
});

const hello = fc.record<Omit<Hello, 'wireVersion'>>({
  clusterId: fc.integer({ min: 0, max: 2 ** 53 - 1 }),
  incarnation: fc.integer({ min: 0, max: 2 ** 53 - 1 }),
  bootCounter: fc.integer({ min: 0, max: 2 ** 53 - 1 }),
  nodeId: fc.integer({ min: 0, max: 2 ** 20 - 1 }),
  receiverId: fc.integer({ min: 0, max: 2 ** 20 - 1 }),
  shards: fc.integer({ min: 0, max: 4096 }),
  linkNumber: fc.integer({ min: 0, max: 2 ** 32 - 1 }),
  lane: fc.constantFrom(0, 1),
  step: fc.constantFrom(1, 2, 3),
  refusal: fc.constantFrom(undefined, ...(Object.keys(REASONS) as Reason[])),
});

test('any hello round-trips, and is rejected if any byte changes', async () => {
  await fc.assert(
    fc.property(hello, fc.nat(HELLO_BYTES - 1), fc.integer({ min: 1, max: 255 }), (said, at, change) => {
      const bytes = encodeHello(said);
      assert.equal(decodeHello(bytes), { ...said, wireVersion: 1 });
      bytes[at] ^= change;
      assert.type(decodeHello(bytes), 'string');
    }),
  );
});

test('random bytes are rejected as a hello, with a reason', async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ minLength: HELLO_BYTES, maxLength: HELLO_BYTES }), (bytes) => {
      assert.type(decodeHello(bytes), 'string');
    }),
  );
});

test.run();
