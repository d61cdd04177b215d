/** The image and the fingerprint of a plain state. */
import { deepStrictEqual } from 'node:assert';
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Codec, json } from '../../../../src/api/codecs/codecs.ts';
import { structured } from '../../../../src/api/codecs/structured-codec.ts';
import { finishSteps } from '../../../../src/base/steps.ts';
import { fingerprintState } from '../../../../src/machine/plain-state/state-fingerprint.ts';
import { decodeState, encodeState, stateProblem } from '../../../../src/machine/plain-state/state-image.ts';
import { readJsonState } from '../../../../src/machine/plain-state/state-json-reader.ts';
import { VALUES_PER_STEP } from '../../../../src/machine/plain-state/state-walk.ts';
import { deepen } from '../../../support/deepen.ts';

const test = suite('machine/plain-state/state-image');

const imageOf = (state: unknown, codec: Codec<unknown>) => finishSteps(encodeState(state, codec));
const roundTrip = <State>(state: State, codec: Codec<unknown> = json) =>
  finishSteps(decodeState(imageOf(state, codec), codec)) as State;
const hashOf = (state: unknown) => finishSteps(fingerprintState(state)).hash;
const RUNS = { seed: 1, numRuns: 200 };

test('every plain value is restored exactly, with an equal fingerprint', async () => {
  const values = fc.anything({
    ...{ withBigInt: true, withMap: true, withSet: true, withTypedArray: true, withNullPrototype: true },
    stringUnit: 'binary',
  });
  const views = [Buffer.from('a'), new DataView(new ArrayBuffer(3)), new ArrayBuffer(2), BigInt64Array.of(-1n)];
  const rare = [...views, /a\/b/gu, new Date(5), '\ud800', JSON.parse('{"__proto__":1}'), 'é'.repeat(300_000)];
  const check = (state: unknown): void => {
    for (const codec of [json, structured]) {
      const restored = roundTrip(state, codec);
      deepStrictEqual(restored, state);
      assert.is(hashOf(restored), hashOf(state));
    }
  };
  await fc.assert(fc.property(deepen(values), check), RUNS);
  for (const state of [...rare, rare]) check(state);
});

test('an image in the format of the codec, as earlier releases wrote it, is restored', async () => {
  const check = (text: string): void => {
    const state = JSON.parse(JSON.stringify(JSON.parse(text))) as unknown;
    deepStrictEqual(finishSteps(decodeState([json.encode(state)], json)), state);
    const rich = new Map([[new Set([1n]), [state, new Date(1), Uint8Array.of(1), undefined, Number.NaN]]]);
    deepStrictEqual(finishSteps(decodeState([structured.encode(rich)], structured)), rich);
  };
  const texts = deepen(fc.jsonValue({ stringUnit: 'grapheme' })).map((value) => JSON.stringify(value));
  await fc.assert(fc.property(texts, check), RUNS);
});

test('an image is not changed by a codec that reuses its Buffer', () => {
  class Account {
    sum = 0;
  }
  const buffer = Buffer.alloc(64);
  const codec: Codec<unknown> = {
    encode: (value) => buffer.subarray(0, buffer.write(JSON.stringify(value))),
    decode: (bytes) => Object.assign(new Account(), json.decode(bytes)),
  };
  const state = Object.assign(new Account(), { sum: 5 });
  const image = imageOf(state, codec);
  codec.encode({ sum: 7 });
  deepStrictEqual(finishSteps(decodeState(image, codec)), state);
});

test('shared references, cycles and deep chains are restored', () => {
  const account = { since: new Date(1), pattern: /a/, self: {} };
  account.self = account;
  let chain: { next?: unknown } = {};
  for (let i = 0; i < 20_000; i++) chain = { next: chain };
  const state = { chain, list: [account], byName: new Map([['ann', account]]), since: account.since };
  const restored = roundTrip(state);
  assert.is(restored.byName.get('ann'), restored.list[0]);
  assert.is(restored.list[0].self, restored.list[0]);
  assert.is(restored.since, restored.list[0].since);
  assert.is(hashOf(restored), hashOf(state));
  assert.is(hashOf(roundTrip(chain, structured)), hashOf(chain));
});

test('views of one buffer, holes in arrays and the position of a regular expression are restored', () => {
  const bytes = new Uint8Array(16);
  const state = {
    bytes,
    words: new Int32Array(bytes.buffer, 8, 1),
    raw: bytes.buffer,
    holes: new Array(2),
    pattern: /a/g,
  };
  state.pattern.lastIndex = 3;
  for (const codec of [json, structured]) {
    const restored = roundTrip(state, codec);
    deepStrictEqual(restored, state);
    restored.words[0] = 7;
    assert.equal([restored.bytes[8], restored.bytes.buffer === restored.raw, restored.pattern.lastIndex], [7, true, 3]);
  }
});

test('no step of a large state visits more than VALUES_PER_STEP values', () => {
  let reads = 0;
  const counted = { get: () => ++reads };
  const state = new Map(Array.from({ length: 30_000 }, (_, i) => [i, new Proxy({ balance: 0 }, counted)]));
  for (const steps of [encodeState(state, json), fingerprintState(state)]) {
    let total = 0;
    for (let isDone = false; !isDone; total += reads) {
      reads = 0;
      isDone = steps.next().done === true;
      assert.ok(reads <= VALUES_PER_STEP);
    }
    assert.is(total, state.size);
  }
});

test('a custom codec writes the image only if it restores the state', () => {
  class Account {
    sum = 1;
  }
  const codec = {
    encode: json.encode,
    decode: (bytes: Uint8Array) => Object.assign(new Account(), json.decode(bytes)),
  };
  assert.is(stateProblem(new Account(), codec), undefined);
  assert.instance(roundTrip(new Account(), codec), Account);
  assert.equal(roundTrip({ seen: new Set([1]) }, codec), { seen: new Set([1]) });
  assert.match(stateProblem([new Account()], codec) ?? '', /instance of Account/);
  assert.match(stateProblem({ run() {} }, structured) ?? '', /a function/);
});

test('a fingerprint depends on values and order, but not on sharing', () => {
  const shared = { tags: ['a'] };
  assert.is(hashOf([shared, shared]), hashOf([{ tags: ['a'] }, { tags: ['a'] }]));
  const different = [
    ...[[1], ['1'], [1n], [1.5], [[1]], [1, 2], [2, 1], [[1], 2], [[1, 2]], { a: 1 }, { b: 1 }, { a: 1, b: 1 }],
    ...[{ b: 1, a: 1 }, new Set([1, 2]), new Map([[1, 2]]), new Date(1), Uint8Array.of(1), Uint8Array.of(2), null],
  ];
  assert.is(new Set(different.map(hashOf)).size, different.length);
  assert.is(hashOf([new WeakMap()]), undefined);
});

test('a getter or setter is reported like a function, unless the codec restores it', () => {
  const withTotal = (prices: number[]) => ({
    prices,
    get total() {
      return this.prices.length;
    },
  });
  const flat = { encode: (value: unknown) => json.encode(value), decode: (bytes: Uint8Array) => json.decode(bytes) };
  for (const codec of [json, structured, flat])
    assert.match(stateProblem([withTotal([])], codec) ?? '', "getter or setter 'total'");
  assert.match(stateProblem({ set limit(_: number) {} }, json) ?? '', "'limit'");
  assert.throws(
    () => finishSteps(encodeState([new URL('a:b'), withTotal([])], json)),
    /'total'/,
    'it is never flattened',
  );
  const exact = {
    ...flat,
    decode: (bytes: Uint8Array) => withTotal((json.decode(bytes) as { prices: number[] }).prices),
  };
  assert.is(stateProblem(withTotal([1]), exact), undefined);
});

test('an image that the codec cannot decode is refused when it is written', () => {
  const oneWay = { encode: () => new Uint8Array(1), decode: (): never => assert.unreachable() as never };
  assert.throws(() => finishSteps(encodeState({ call() {} }, oneWay)), /a function/);
});

test('the stepwise JSON reader agrees with JSON.parse, and reads large images', async () => {
  const text = fc.oneof(fc.string({ unit: 'binary' }), fc.string({ unit: fc.constantFrom('\\', '"', ']', ',') }));
  await fc.assert(
    fc.property(deepen(fc.jsonValue()), text, (value, key) => {
      const written = `{"__proto__":${JSON.stringify([value, { [key]: key }, 1e21])}}`;
      assert.is(JSON.stringify(finishSteps(readJsonState(Buffer.from(written)))), written);
    }),
  );
  for (const cut of ['[1', '{"a', '']) assert.throws(() => finishSteps(readJsonState(Buffer.from(cut))), /truncated/);
  const large = Array.from({ length: 17 }, () => 'x'.repeat(1 << 20));
  const chunks = [json.encode(large)];
  assert.ok([...decodeState(chunks, json)].length > chunks.length, 'it parses in steps');
  deepStrictEqual(finishSteps(decodeState(chunks, json)), large);
});

test('a property that was assigned to an array, map or set fails the snapshot', () => {
  const sparse: number[] = [];
  sparse[5] = 1;
  for (const container of [[], [1, 2], sparse, new Map([['a', 1]]), new Set([1])]) {
    assert.is(stateProblem({ container }, json), undefined);
    Object.assign(container, { ann: 30 });
    assert.match(stateProblem({ container }, json) ?? '', 'contains the property "ann" on an array, map or set');
  }
});

test.run();
