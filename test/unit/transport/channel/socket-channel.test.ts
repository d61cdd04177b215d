/** A channel over a stream: records in order and whole, bytes released when taken, back-pressure, pings, a last word. */
import type { Duplex } from 'node:stream';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Reason } from '../../../../src/api/status/link-reasons.ts';
import { crc32c } from '../../../../src/base/crc32c.ts';
import { SEND_BYTES_MAX } from '../../../../src/base/limits.ts';
import { makePortableBulk } from '../../../../src/platform/memory/bulk-copy.ts';
import { SocketChannel } from '../../../../src/transport/channel/socket-channel.ts';
import { encodeHello } from '../../../../src/transport/connection/hello.ts';
import { STREAM_BULK, STREAM_CONTROL } from '../../../../src/transport/transport.ts';
import { duplexPair, type PairEnd } from '../../../support/duplex-pair.ts';
import { withSockets } from '../../../support/socket-ends.ts';
import { until } from '../../../support/until.ts';

const test = suite('transport/channel/socket-channel');

interface End<Stream extends Duplex = PairEnd> {
  channel: SocketChannel;
  stream: Stream;
  received: number[];
  released: number;
  closed: { reason: Reason; detail: string } | undefined;
  notes: string[];
  trips: number[];
  rooms: number;
  /** Bytes taken per call at most. */
  appetite: number;
}

const clock = { ms: 1000 };

function open<Stream extends Duplex>(stream: Stream, lane: number, linkNumber = 3): End<Stream> {
  const end: Partial<End<Stream>> = {
    stream,
    received: [],
    released: 0,
    closed: undefined,
    notes: [],
    trips: [],
    rooms: 0,
  };
  end.appetite = Number.POSITIVE_INFINITY;
  end.channel = new SocketChannel({
    stream,
    kind: 'tcp',
    linkNumber,
    lane,
    bulk: makePortableBulk(crc32c),
    now: () => clock.ms,
    events: {
      onRecords: (_words, bytes, offset, size) => {
        const taken = Math.min(size, end.appetite as number);
        for (let at = 0; at < taken; at += 64) end.received?.push(bytes[offset + at]);
        end.appetite = (end.appetite as number) - taken;
        return taken;
      },
      onReleased: (size) => (end.released = (end.released ?? 0) + size),
      onClosed: (reason, detail) => {
        assert.is(end.closed, undefined, 'closed once');
        end.closed = { reason, detail };
      },
      onNote: (bytes) => end.notes?.push(Buffer.from(bytes).toString()),
      onRoundTrip: (microseconds) => end.trips?.push(microseconds),
      onRoom: () => (end.rooms = (end.rooms ?? 0) + 1),
    },
  });
  return end as End<Stream>;
}

function pair(lane = STREAM_CONTROL): [End, End] {
  const [left, right] = duplexPair();
  return [open(left, lane), open(right, lane)];
}

/** Shared memory with marks in steps of 64 bytes. */
function marks(values: number[]): Uint8Array {
  const bytes = new Uint8Array(new SharedArrayBuffer(values.length * 64));
  values.forEach((value, index) => {
    bytes.fill(value, index * 64, (index + 1) * 64);
  });
  return bytes;
}

test('ranges arrive in order, and their bytes are released when the stream has taken them', async () => {
  const [a, b] = pair();
  const bytes = marks([1, 2, 3, 4]);
  a.channel.send(bytes, 64, 128);
  a.channel.send(bytes, 192, 64);
  a.channel.send(bytes, 0, 64);
  assert.is(a.released, 0, 'nothing is called from within send');
  a.channel.flush();
  await until(() => b.received.length === 4 && a.released === 256);
  assert.equal(b.received, [2, 3, 4, 1]);
});

test('bytes are not released while the network takes nothing', async () => {
  const [a, b] = pair();
  a.stream.isHeld = true;
  const bytes = marks([7]);
  a.channel.send(bytes, 0, 64);
  a.channel.flush();
  b.channel.ping();
  await until(() => b.trips.length === 0);
  assert.is(a.released, 0);
  a.stream.letGo();
  await until(() => a.released === 64 && b.received.length > 0);
  assert.equal(b.received, [7]);
});

test('the channel is full at its in-flight limit, and notifies when it has capacity again', async () => {
  const [a] = pair(0);
  a.stream.isHeld = true;
  const bytes = new Uint8Array(new SharedArrayBuffer(SEND_BYTES_MAX / 4));
  for (let i = 0; i < 4; i++) {
    assert.ok(a.channel.room() > 0);
    a.channel.send(bytes, 0, bytes.length);
  }
  assert.is(a.channel.room(), 0);
  a.channel.flush();
  a.stream.letGo();
  await until(() => a.rooms > 0);
  assert.ok(a.channel.room() > 0);
});

test('a full receiver pauses the stream and loses nothing', async () => {
  const [a, b] = pair();
  b.appetite = 64;
  const bytes = marks([1, 2, 3]);
  a.channel.send(bytes, 0, 192);
  for (let i = 0; i < 20; i++) a.channel.send(bytes, 128, 64);
  a.channel.flush();
  await until(() => b.channel.isStalled);
  assert.equal(b.received, [1]);
  assert.is(b.channel.silentMs(clock.ms + 60_000), 0, 'who does not listen does not complain of silence');
  b.appetite = 64;
  b.channel.resume();
  assert.equal(b.received, [1, 2]);
  assert.ok(b.channel.isStalled);
  b.appetite = Number.POSITIVE_INFINITY;
  b.channel.resume();
  await until(() => b.received.length === 23);
  assert.equal(b.received.slice(0, 4), [1, 2, 3, 3]);
});

for (const kind of ['tcp', 'tls'] as const) {
  test(`a ${kind} receiver that stalls again and again loses nothing, although it reuses its buffer`, () =>
    withSockets(kind, async ([left, right]) => {
      const values = Array.from({ length: 20_000 }, (_, index) => index % 251);
      const bytes = marks(values);
      const a = open(left, STREAM_BULK);
      // The first burst waits in the stream, like one that arrives together with the end of the handshake.
      a.channel.send(bytes, 0, 64);
      right.read(0);
      await until(() => right.readableLength > 0);
      const b = open(right, STREAM_BULK);
      let chunks = 0;
      right.on('data', () => chunks++);
      b.appetite = 64;
      for (let at = 64; at < bytes.length; at += 19_200) a.channel.send(bytes, at, Math.min(19_200, bytes.length - at));
      a.channel.flush();
      await until(() => {
        if (b.channel.isStalled) b.appetite = 64_000;
        b.channel.resume();
        return b.received.length === values.length || b.closed !== undefined;
      });
      assert.is(b.closed, undefined);
      assert.equal(b.received, values);
      assert.is(chunks, 1, 'only the waiting burst is emitted as data');
    }));
}

test('a ping is answered and measured', async () => {
  const [a, b] = pair();
  a.channel.ping();
  clock.ms += 1.5;
  await until(() => a.trips.length === 1);
  assert.is(a.trips[0], 1500);
  assert.is(b.trips.length, 0);
});

test('the idle timeout counts from the last data received', async () => {
  const [a, b] = pair();
  clock.ms += 500;
  assert.is(b.channel.silentMs(clock.ms), 500);
  a.channel.ping();
  await until(() => a.trips.length === 1);
  assert.is(b.channel.silentMs(clock.ms), 0);
});

test('a note is copied, but not to shared memory', async () => {
  const [a, b] = pair();
  const chunks: Uint8Array[] = [];
  const write = a.stream.write.bind(a.stream);
  a.stream.write = (chunk: Uint8Array, done: never): boolean => chunks.push(chunk) > 0 && write(chunk, done);
  const note = Buffer.from('a report');
  a.channel.sendNote(note);
  note.fill(0);
  await until(() => b.notes.length === 1);
  assert.equal(b.notes, ['a report']);
  assert.not.instance(chunks.at(-1)?.buffer, SharedArrayBuffer);
});

test('notes arrive as they were sent', async () => {
  const [a, b] = pair();
  a.channel.sendNote(Buffer.from('an offer'));
  await until(() => b.notes.length === 1);
  assert.equal(b.notes, ['an offer']);
});

test('a closing end sends its reason, and the peer closes with that reason', async () => {
  const [a, b] = pair();
  a.channel.close('stopping', 'test');
  assert.equal(a.closed, { reason: 'stopping', detail: 'test' });
  await until(() => b.closed !== undefined);
  assert.equal(b.closed, { reason: 'stopping', detail: 'said by the peer' });
  await until(() => a.stream.destroyed && b.stream.destroyed);
});

test('ring bytes released by a close are never sent', async () => {
  const [a, b] = pair();
  a.stream.isHeld = true;
  const bytes = marks([9]);
  a.channel.send(bytes, 0, 64);
  a.channel.flush();
  a.channel.close('silent', '');
  bytes.fill(1);
  a.stream.letGo();
  await until(() => b.closed !== undefined);
  assert.is(b.closed?.reason, 'closed');
  assert.equal(b.received, []);
});

test('garbage ends the channel, and both ends know', async () => {
  const [left, right] = duplexPair();
  const b = open(right, 0);
  left.on('error', () => {});
  const chunks: Buffer[] = [];
  left.on('data', (chunk: Buffer) => chunks.push(chunk));
  left.write(Buffer.alloc(64, 0x55));
  await until(() => b.closed !== undefined);
  assert.is(b.closed?.reason, 'notSynod');
  await until(() => left.destroyed);
});

test('a rejection of the last hello ends the channel with the reason of the peer', async () => {
  const [left, right] = duplexPair();
  const b = open(right, 0);
  const sender = { clusterId: 1, nodeId: 2, incarnation: 1, bootCounter: 1, shards: 1 };
  left.write(encodeHello({ ...sender, step: 2, lane: 0, linkNumber: 3, receiverId: 1, refusal: 'runsElsewhere' }));
  await until(() => b.closed !== undefined);
  assert.equal(b.closed, { reason: 'runsElsewhere', detail: 'said by the peer' });
});

test('a burst of another link ends the channel', async () => {
  const [left, right] = duplexPair();
  const a = open(left, 0, 3);
  const b = open(right, 0, 4);
  a.channel.send(marks([1]), 0, 64);
  a.channel.flush();
  await until(() => b.closed !== undefined && a.closed !== undefined);
  assert.is(b.closed?.reason, 'wrongLink');
  assert.is(a.closed?.reason, 'wrongLink');
});

test('pings to a peer that reads nothing do not pile up', () => {
  const [a] = pair();
  a.stream.isHeld = true;
  for (let i = 0; i < 10_000; i++) a.channel.ping();
  assert.ok(a.stream.writableLength <= 128 * 32);
});

test('an end that receives pings skips most of its own, until the peer goes silent', async () => {
  const [a, b] = pair();
  const beat = async ({ channel }: End): Promise<void> => {
    channel.ping();
    // Notes travel behind the ping and behind its answer.
    for (const [from, to] of [
      [a, b],
      [b, a],
      [a, b],
    ]) {
      const count = to.notes.length;
      from.channel.sendNote(Uint8Array.of(1));
      await until(() => to.notes.length > count);
    }
  };
  for (let round = 0; round < 30; round++) for (const end of [a, b]) await beat(end);
  assert.ok(a.trips.length + b.trips.length <= 36 && Math.min(a.trips.length, b.trips.length) >= 3);
  await beat(b);
  const before = b.trips.length;
  for (let round = 0; round < 3; round++) await beat(b);
  assert.is(b.trips.length, before + 3);
});

test.run();
