/** Outbound rings in turns onto one channel; bytes back when the channel says so; nothing old after a loss. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { BURST_BYTES_TARGET } from '../../../../src/base/limits.ts';
import { TYPE_FRAME } from '../../../../src/rings/layout.ts';
import { createRing, RingProducer } from '../../../../src/rings/ring.ts';
import type { Channel } from '../../../../src/transport/channel/channel.ts';
import { StreamSender } from '../../../../src/transport/link/stream-sender.ts';

const test = suite('transport/link/stream-sender');

class FakeChannel implements Channel {
  readonly kind = 'tcp';
  readonly linkNumber = 1;
  readonly sent: number[] = [];
  readonly sizes: number[] = [];
  bursts = 1000;
  flushes = 0;

  room(): number {
    return this.bursts > 0 ? 1 << 20 : 0;
  }

  send(bytes: Uint8Array, offset: number, size: number): void {
    this.bursts -= 1;
    this.sizes.push(size);
    this.sent.push(bytes[offset + 8]);
  }

  flush(): void {
    this.flushes += 1;
  }

  resume(): void {}
  close(): void {}
}

function make(workers = 2, ringBytes = 1 << 12) {
  const rings = Array.from({ length: workers }, () => createRing(ringBytes));
  const producers = rings.map((ring) => new RingProducer(ring, 64));
  const meter = {
    frames: 0,
    bytes: 0,
    addOut: (frames: number, bytes: number) => {
      meter.frames += frames;
      meter.bytes += bytes;
    },
  };
  const put = (worker: number, mark: number, size = 64): boolean => {
    const producer = producers[worker] as RingProducer;
    const offset = producer.claim(size, TYPE_FRAME);
    if (offset < 0) return false;
    producer.bytes[offset + 8] = mark;
    producer.publish();
    return true;
  };
  return { sender: new StreamSender(rings, meter), put, meter, channel: new FakeChannel() };
}

test('the frames queued in a ring are sent as one burst', () => {
  const { sender, put, channel, meter } = make();
  for (let mark = 1; mark <= 5; mark++) put(0, mark);
  assert.is(sender.pump(channel), 1);
  assert.equal(channel.sizes, [320]);
  assert.is(channel.flushes, 1);
  assert.equal({ frames: meter.frames, bytes: meter.bytes }, { frames: 5, bytes: 320 });
});

test('a busy ring does not keep the others waiting', () => {
  const { sender, put, channel } = make(2, BURST_BYTES_TARGET * 4);
  for (let i = 0; i < 3; i++) put(0, 1, BURST_BYTES_TARGET);
  put(1, 2);
  sender.pump(channel);
  assert.equal(channel.sent, [1, 2, 1, 1]);
});

test('a full channel is given no more data, and nothing is lost', () => {
  const { sender, put, channel } = make();
  channel.bursts = 1;
  put(0, 1);
  put(1, 2);
  assert.is(sender.pump(channel), 1);
  assert.not.ok(sender.isDue(channel));
  channel.bursts = 5;
  assert.ok(sender.isDue(channel));
  assert.is(sender.pump(channel), 1);
  assert.equal(channel.sent, [1, 2]);
});

test('ring bytes are released in the order in which they were sent, also in parts', () => {
  const { sender, put, channel } = make(1, 256);
  assert.ok(put(0, 1, 128) && put(0, 2, 128));
  sender.pump(channel);
  assert.not.ok(put(0, 3));
  sender.release(channel, 64);
  assert.ok(put(0, 3));
  sender.release(channel, 192);
  assert.throws(() => sender.release(channel, 64), /only bytes that were sent/);
});

test('a stream switches channels only when the old one has nothing in flight', () => {
  const { sender, put, channel } = make(1);
  const faster = new FakeChannel();
  put(0, 1);
  sender.pump(channel);
  put(0, 2);
  assert.is(sender.pump(faster), 0);
  assert.not.ok(sender.isDue(faster));
  sender.release(channel, 64);
  assert.is(sender.pump(faster), 1);
  sender.release(channel, 64);
  assert.equal(faster.sent, [2], 'a late word of the old channel releases nothing');
  sender.release(faster, 64);
});

test('losing a channel releases its in-flight bytes, and queued frames are dropped and counted', () => {
  const { sender, put, channel } = make(1, 256);
  put(0, 1, 128);
  sender.pump(channel);
  put(0, 2);
  put(0, 3);
  sender.lose(channel);
  assert.is(sender.discard(), 2);
  assert.not.ok(sender.hasWaiting());
  assert.ok(put(0, 4, 128) && put(0, 5), 'the whole ring is free');
});

test.run();
