/** The contracts of reads on another thread, with both sides on one thread. integration/calls/read-race runs them apart. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../../../src/base/prng.ts';
import { buffersOf } from '../../../../src/machine/kv/hash-table.ts';
import { encodeAtomic, encodeRange, item, leased } from '../../../../src/wire/kv/encode.ts';
import { RANGE_REVERSE } from '../../../../src/wire/kv/layout.ts';
import { leaseKey } from '../../../../src/wire/kv/reserved-keys.ts';
import { kv } from '../../../../src/wire/kv/single-key.ts';
import { bytes } from '../../../support/kv-steps.ts';
import { SharedKv, WindowReader } from '../../../support/shared-kv.ts';

const GET = Uint8Array.from(kv.get('a'));
const ALL = encodeRange(bytes(''), bytes(''), 10);
const opened: (() => void)[] = [];

/** Returns replicas that hold the key 'a', and a reader that has their memory. */
function open(count = 1) {
  const replicas = Array.from({ length: count }, () => new SharedKv());
  const reader = new WindowReader(...replicas.map(({ status }) => status));
  const put = (value: string, index = 0, key = 'a') =>
    replicas[index].slot(() => replicas[index].calls.apply(kv.put(key, value)));
  const serve = (): void => {
    reader.read(GET);
    for (const { machine } of replicas) machine.window?.serve();
  };
  const value = (): string | undefined => {
    const answer = reader.read(GET);
    return answer && Buffer.from(answer.subarray(16)).toString();
  };
  for (const index of replicas.keys()) put('first', index);
  serve();
  opened.push(() => [reader.shard.release(true), ...replicas.map(({ machine }) => machine.close())]);
  return { replicas, replica: replicas[0], reader, put, serve, value };
}

const test = suite('machine/kv/read-window');
test.after.each(() => {
  for (const close of opened.splice(0)) close();
});

test('W2, W4: a read sees whole slots, and is left to the worker while one is applied', () => {
  const { replica, reader, value } = open();
  assert.equal([value(), reader.seen[0]], ['first', 2]);
  replica.slot(() => {
    replica.calls.apply(kv.put('a', 'half'));
    assert.is(value(), undefined);
    replica.calls.apply(kv.put('a', 'whole'));
  });
  assert.equal([value(), reader.seen[0]], ['whole', 3]);
});

test('W1: an answer is dropped if a slot was applied while it was read', () => {
  const { reader, put, value } = open();
  const { capacity } = reader.reply;
  // The machine looks at the capacity between a value's length and its bytes.
  const interrupt = (): number => {
    Object.defineProperty(reader.reply, 'capacity', { value: capacity });
    put('the second');
    return capacity;
  };
  Object.defineProperty(reader.reply, 'capacity', { get: interrupt, configurable: true });
  assert.equal([value(), value()], [undefined, 'the second']);
});

test('W3: a replica that lags behind another is not read, even after that one has restarted', () => {
  const { replicas, put, value } = open(2);
  put('second', 1);
  assert.is(value(), 'second');
  replicas[1].machine.close();
  const restarted = new SharedKv(replicas[1].status);
  const later = new WindowReader(...replicas.map(({ status }) => status));
  opened.push(() => [later.shard.release(true), restarted.machine.close()]);
  later.read(GET);
  for (const { machine } of [replicas[0], restarted]) machine.window?.serve();
  assert.is(later.read(GET), undefined);
  put('second', 0);
  assert.is(value(), 'second');
});

test('a listing that meets an unsorted leaf is left to the worker, which sorts it', () => {
  const { replica, reader, put } = open();
  for (const key of ['c', 'b']) put('v', 0, key);
  assert.is(reader.read(ALL), undefined);
  const expected = [...replica.calls.query(ALL)];
  assert.equal([...(reader.read(ALL) ?? [])], expected);
});

test('a reader asks for new memory, and gives up the old without a further read', () => {
  const { replica, reader, put, serve, value } = open();
  assert.is(value(), 'first');
  assert.ok(reader.shard.release(false), 'current memory is kept');
  put('x'.repeat(100_000), 0, 'large');
  assert.not.ok(reader.shard.release(false));
  assert.is(value(), undefined);
  serve();
  assert.is(value(), 'first');
  replica.machine.close();
  assert.equal([reader.shard.release(false), value()], [false, undefined]);
});

test('W1: whatever the entries and the index hold, a read ends and writes nothing', () => {
  const random = new Prng(1);
  const { replica, reader, serve } = open();
  const keyOf = (n: number): Uint8Array => bytes(`key-${n}`);
  replica.slot(() => {
    replica.calls.apply(encodeAtomic([], [item.put(leaseKey(2), GET)]));
    for (let n = 0; n < 9000; n++)
      replica.calls.apply(encodeAtomic([], [item.put(keyOf(n), GET, [0, 9, leased(2)][n % 3])]));
    for (let n = 0; n < 9000; n += 20) replica.calls.query(encodeRange(keyOf(n), bytes(''), 200));
  });
  serve();
  const { parts } = replica.machine.records.store;
  const contents = (): Buffer => Buffer.concat(buffersOf(parts).map(({ buffer }) => new Uint8Array(buffer)));
  let answered = 0;
  for (let round = 0; round < 60; round++) {
    for (const { segments, end } of [parts.blocks, parts.nodes]) {
      const [words] = segments;
      for (let n = 0; n < end / 200; n++)
        words[random.range(0, end)] = [words[random.range(0, end)], random.range(0, 2 ** 32), -1, 2 ** 31 - 1][n % 4];
    }
    const before = contents();
    for (let n = 0; n < 100; n++) {
      const key = keyOf(random.range(0, 9000));
      const pages = [encodeRange(key, bytes(''), 32), encodeRange(bytes(''), key, 32, RANGE_REVERSE)];
      for (const query of [kv.get(key), encodeAtomic([], [item.get(key)]), ...pages])
        answered += Number(reader.read(query) !== undefined);
    }
    assert.ok(contents().equals(before));
  }
  assert.ok(answered > 10_000, `${answered} reads were answered`);
});

test.run();
