import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { shardOf } from '../../../../src/api/routing.ts';
import { rewriteImageForRestore } from '../../../../src/backup/rewritten-image.ts';
import { Prng } from '../../../../src/base/prng.ts';
import {
  describeMessageLosses,
  MessageChannels,
  visitMessageEntries,
} from '../../../../src/capture/message-channels.ts';
import { Repartition } from '../../../../src/resharding/build/repartition.ts';
import { item } from '../../../../src/wire/kv/encode.ts';
import { sidecarPrefix } from '../../../../src/wire/kv/layout.ts';
import {
  channelKey,
  encodeCursor,
  encodeMessage,
  encodePosition,
  failedId,
  keyWithId,
  MESSAGE_COMMAND,
  type Message,
  messageKey,
  numberOfKey,
  readCursor,
  readMessage,
  shardOfKey,
  viewOf,
} from '../../../../src/wire/kv/message-format.ts';
import {
  RESERVED_DELIVERED,
  RESERVED_FAILED,
  RESERVED_HOLD,
  RESERVED_MESSAGE,
  RESERVED_TRIMMED,
} from '../../../../src/wire/kv/reserved-kinds.ts';
import { MemoryScratch } from '../../../support/memory-scratch.ts';
import { copyChunks, finish, imageOf, lent, ShardSet, TestShard } from '../../../support/shard-set.ts';

const test = suite('resharding/build/message-repartition');
const NOTHING = new Uint8Array(0);
const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString();

function record(from: string, to: string, body: string, atMs: number): Uint8Array {
  const [extra, ...parts] = ['', from, to, body].map((part) => Buffer.from(part));
  return encodeMessage({
    kind: MESSAGE_COMMAND,
    version: 1,
    atMs,
    extra,
    from: parts[0],
    to: parts[1],
    body: parts[2],
  });
}

function setChannel({ shards }: ShardSet, source: number, target: number, trimmed: number, cursor: number[]): void {
  const [number, atMs, lost = 0] = cursor;
  shards[source].atomic(item.put(channelKey(RESERVED_TRIMMED, target), encodePosition({ number: trimmed, atMs: 1 })));
  shards[target].atomic(
    item.put(channelKey(RESERVED_DELIVERED, source), encodeCursor({ number, atMs, lost, orphaned: 0 })),
  );
}

const imagesOf = ({ shards }: ShardSet): Uint8Array[][] =>
  shards.map(({ machine }) => imageOf(0, [sidecarPrefix(), ...copyChunks(machine.snapshot())], '{"kind":"store"}'));

function entriesOf(image: Iterable<Uint8Array>) {
  const entries: { kind: number; expiry: number; key: Uint8Array; value: Uint8Array }[] = [];
  const chunks = visitMessageEntries(lent(image), ({ kind, header, key, value }) => {
    entries.push({ kind, expiry: viewOf(header).getInt32(8, true), key: key.slice(), value: value.slice() });
  });
  for (const _chunk of chunks);
  return entries;
}

/** Returns the entries for messages in each new shard. */
function reshard(set: ShardSet, to: number) {
  const repartition = new Repartition(
    { from: set.shards.length, to, routesByTag: true },
    { kind: 'store' },
    new MemoryScratch(),
  );
  for (const [shard, image] of imagesOf(set).entries()) finish(repartition.read(shard, lent(image)));
  repartition.check({ replicas: 1 });
  return Array.from({ length: to }, (_, shard) => {
    const image = copyChunks(finish(repartition.image(shard)));
    // The image of a kv machine depends on its state alone, so this checks the order and the count of the keys.
    const { machine } = new TestShard();
    finish(machine.restore(copyChunks(image.slice(3))) as Generator);
    assert.ok(Buffer.concat(image.slice(3)).equals(Buffer.concat(copyChunks(machine.snapshot()))));
    return entriesOf(image);
  });
}

test('B2: each undelivered message moves once, and the messages of two keys keep their order', () => {
  const prng = new Prng(1);
  const keys = ['a', 'd', 'e', '{a}b', 'é', 'k1', 'k2', 'k3'];
  for (const [from, to] of [
    [1, 3],
    [4, 2],
    [3, 5],
    [3, 1],
  ]) {
    const set = new ShardSet(from);
    const expected: Record<string, string[]> = {};
    const counts = new Map<string, number>();
    for (let i = 0; i < 300; i++) {
      const [sender, receiver] = [prng.pick(keys), prng.pick(keys)];
      const [source, target] = [sender, receiver].map((key) => shardOf(key, set.routing));
      // In each channel, 7 messages are trimmed, and 2 more are delivered. The shards' clocks differ.
      const [number, atMs] = [(counts.get(`${source} ${target}`) ?? 7) + 1, 10 + 7 * source + (i >> 4)];
      counts.set(`${source} ${target}`, number);
      set.shards[source].atomic(item.put(messageKey(target, number), record(sender, receiver, `${i}`, atMs)));
      if (number <= 9) setChannel(set, source, target, 7, [number, atMs]);
      else expected[`${sender} ${receiver}`] = [...(expected[`${sender} ${receiver}`] ?? []), `${i}`];
    }
    set.shards[0].atomic(
      item.put(keyWithId(RESERVED_HOLD, Uint8Array.of(1)), NOTHING, 5000),
      item.put(Buffer.from('{5}other'), NOTHING),
    );
    const found: Record<string, string[]> = {};
    for (const [shard, entries] of reshard(set, to).entries()) {
      const last = new Map<number, { number: number; atMs: number }>();
      for (const { kind, key, value } of entries) {
        assert.is(kind, RESERVED_MESSAGE);
        const message = readMessage(value) as Message;
        const ends = [message.from, message.to].map(text);
        const before = last.get(shardOfKey(key)) ?? { number: 0, atMs: 0 };
        assert.equal(
          [shard, shardOfKey(key), numberOfKey(key), message.atMs >= before.atMs],
          [...ends.map((end) => shardOf(end, { shards: to, byTag: true })), before.number + 1, true],
        );
        last.set(shardOfKey(key), { number: numberOfKey(key), atMs: message.atMs });
        found[ends.join(' ')] = [...(found[ends.join(' ')] ?? []), text(message.body)];
      }
    }
    assert.equal(found, expected);
  }
});

test('B2: a failed message follows its sender, and no moved message can take its id', () => {
  const set = new ShardSet(1);
  const key = keyWithId(RESERVED_FAILED, failedId(0, 0, { number: 1, atMs: 50 }));
  setChannel(set, 0, 0, 1, [1, 50]);
  set.shards[0].atomic(item.put(key, record('a', 'd', '1', 50)), item.put(messageKey(0, 2), record('a', 'd', '2', 50)));
  const shards = reshard(set, 3);
  const [[moved], [failed]] = ['a', 'd'].map((route) => shards[shardOf(route, { shards: 3, byTag: true })]);
  assert.equal([shards.flat().length, failed.key, readMessage(moved.value)?.atMs], [2, key, 51]);
});

function damaged(): ShardSet {
  const set = new ShardSet(3);
  const send = (source: number, target: number, number: number, atMs: number): unknown =>
    set.shards[source].atomic(item.put(messageKey(target, number), record('', '', '', atMs)));
  setChannel(set, 0, 1, 9, [4, 1, 100]);
  setChannel(set, 1, 2, 3, [6, 5]);
  send(1, 2, 4, 2);
  // This source has used the number 4 again since its loss.
  setChannel(set, 2, 0, 3, [4, 5]);
  send(2, 0, 4, 6);
  setChannel(set, 2, 2, 3, [4, 5]);
  for (const number of [4, 5]) send(2, 2, number, 5);
  return set;
}

test('B3: the channels whose ends disagree are reported with their counts', () => {
  const channels = new MessageChannels();
  for (const [shard, image] of imagesOf(damaged()).entries())
    assert.equal(copyChunks(channels.read(shard, lent(image))), image);
  assert.equal(channels.losses, [
    { source: 0, target: 1, lost: 5, orphaned: 0 },
    { source: 1, target: 2, lost: 0, orphaned: 2 },
    { source: 2, target: 0, lost: 0, orphaned: 1 },
  ]);
  assert.match(describeMessageLosses(channels.losses), /from shard 0 to 1, .* at least 5 were sent .* at least 3 have/);
});

test('B3: resharding keeps the counts of losses, including those that no target has noticed yet', () => {
  const cursors = reshard(damaged(), 2).flatMap((entries) => entries.filter(({ kind }) => kind === RESERVED_DELIVERED));
  assert.equal(
    cursors.map(({ value }) => readCursor(value)),
    [{ number: 0, atMs: 0, lost: 105, orphaned: 3 }],
  );
});

test('B1: a restore ends the hold of its backup', () => {
  const set = new ShardSet(1);
  set.shards[0].atomic(item.put(keyWithId(RESERVED_HOLD, Uint8Array.of(1)), NOTHING, 5000));
  const [image] = imagesOf(set);
  const expiries = (chunks: Iterable<Uint8Array>): number[] => entriesOf(chunks).map(({ expiry }) => expiry);
  assert.equal([expiries(image), expiries(rewriteImageForRestore(lent(image), '', 10 ** 15))], [[5000], [1]]);
});

test.run();
