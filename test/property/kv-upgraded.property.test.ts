/**
 * Compares an upgraded kv machine with a model of plain maps: transactions, ranges, history, expiry, and snapshots at
 * any point.
 */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { StateMachine } from '../../src/api/state-machine.ts';
import { KvMachine } from '../../src/machine/kv/machine.ts';
import { readAtomic, readHistory, readRange } from '../../src/wire/kv/decode.ts';
import { encodeAtomic, encodeHistory, encodeRange, encodeUpgrade, type Item, item } from '../../src/wire/kv/encode.ts';
import { RANGE_AFTER, RANGE_COUNT, RANGE_REVERSE } from '../../src/wire/kv/layout.ts';
import { KV_OK, kv } from '../../src/wire/kv/single-key.ts';
import { KvModel } from '../support/kv-model.ts';
import { bytes, check, key, operation } from '../support/kv-steps.ts';
import { MachineCalls } from '../support/machine-calls.ts';
import { runSteps } from '../support/run-steps.ts';

const step = fc.record({
  elapsedMs: fc.constantFrom(0, 0, 1, 5, 29, 30),
  checks: fc.array(check, { maxLength: 2 }),
  operations: fc.array(operation, { maxLength: 5 }),
  others: fc.array(operation, { maxLength: 3 }),
  isImageTaken: fc.constantFrom(false, false, false, true),
});

class Pair {
  readonly model = new KvModel();
  #machine: StateMachine;
  #calls: MachineCalls;

  constructor() {
    this.#machine = new KvMachine();
    this.#calls = new MachineCalls(this.#machine);
    assert.is(kv.decodeReply(this.#calls.apply(encodeUpgrade())).status, 'ok');
  }

  step({ elapsedMs, checks, operations, others, isImageTaken }: typeof step extends fc.Arbitrary<infer S> ? S : never) {
    const { model } = this;
    model.elapse(elapsedMs);
    if (isImageTaken) this.#takeImage(operations);
    const reply = this.#calls.apply(encodeAtomic(checks, operations, others), model.nowMs);
    assert.equal(readAtomic(reply), model.atomic(checks, operations, others));
  }

  /** Continues with a machine restored from an image that was read while the original applied more commands. */
  #takeImage(operations: readonly Item[]): void {
    const whole = Buffer.concat(Array.from(this.#machine.snapshot(), (chunk) => Buffer.from(chunk)));
    const image: Uint8Array[] = [];
    for (const chunk of this.#machine.snapshot()) {
      image.push(chunk.slice());
      this.#calls.apply(encodeAtomic([], [...operations, item.put(bytes('late'), bytes('x'))]), this.model.nowMs + 3);
      this.#calls.apply(encodeAtomic([], [item.clear(bytes(''), bytes(''))]), this.model.nowMs + 3);
    }
    assert.is(Buffer.compare(Buffer.concat(image), whole), 0, 'an image is that of its moment');
    assert.is(this.#machine.snapshotBytesKept?.(), 0);
    this.#machine = new KvMachine();
    runSteps(this.#machine.restore(image));
    this.#calls = new MachineCalls(this.#machine);
    const again = Buffer.concat(Array.from(this.#machine.snapshot(), (chunk) => Buffer.from(chunk)));
    assert.is(Buffer.compare(again, whole), 0, 'an image depends on the state alone');
  }

  /** Compares every kind of range query, and the history from each revision. */
  check(from: Uint8Array, to: Uint8Array, limit: number): void {
    const { model } = this;
    const ask = (query: Uint8Array): Uint8Array => this.#calls.query(query, model.nowMs);
    const inside = model.range(Buffer.from(from).toString('latin1'), Buffer.from(to).toString('latin1'));
    const head = { status: KV_OK, revision: model.revision };
    const hasMore = inside.length > limit;
    const first = { ...head, count: Math.min(limit, inside.length), hasMore, entries: inside.slice(0, limit) };
    assert.equal(readRange(ask(encodeRange(from, to, limit))), first);
    const last = { ...first, entries: [...inside].reverse().slice(0, limit) };
    assert.equal(readRange(ask(encodeRange(from, to, limit, RANGE_REVERSE))), last);
    assert.is(readRange(ask(encodeRange(from, to, 0, RANGE_COUNT))).count, inside.length);
    const behind = inside.filter((entry) => Buffer.compare(entry.key, from) !== 0);
    assert.equal(readRange(ask(encodeRange(from, to, 0, RANGE_AFTER))).entries, behind);
    for (let after = 0; after <= model.revision; after++) {
      const changes = model.changes.filter((change) => change.revision > after);
      assert.equal(readHistory(ask(encodeHistory(after))), { ...head, hasMore: false, changes });
      assert.equal(readHistory(ask(encodeHistory(after, 1))).changes, changes.slice(1));
    }
  }
}

const test = suite('property: upgraded key-value machine');

test('every command and query agrees with a model of plain maps, across snapshots', async () => {
  await fc.assert(
    fc.property(
      fc.array(step, { maxLength: 25 }),
      key,
      key,
      fc.integer({ min: 1, max: 5 }),
      (steps, from, to, limit) => {
        const pair = new Pair();
        for (const one of steps) pair.step(one);
        pair.check(from, to, limit);
        pair.check(new Uint8Array(), new Uint8Array(), limit);
      },
    ),
    { numRuns: 300 },
  );
});

test.run();
