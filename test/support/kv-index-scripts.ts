/**
 * Generates scripts that stress the kv machine's indexes: runs of keys with long common prefixes, zero bytes and keys
 * that are prefixes of others. `checkScript` plays one and checks it against a model, which is a map that is sorted
 * for each query.
 */
import * as fc from 'fast-check';
import * as assert from 'uvu/assert';
import { KvMachine } from '../../src/machine/kv/machine.ts';
import { readHistory, readRange } from '../../src/wire/kv/decode.ts';
import { encodeAtomic, encodeHistory, encodeRange, encodeUpgrade, item } from '../../src/wire/kv/encode.ts';
import { RANGE_AFTER, RANGE_COUNT, RANGE_REVERSE } from '../../src/wire/kv/layout.ts';
import { kv } from '../../src/wire/kv/single-key.ts';
import { encodeIdempotent } from './encode-idempotent.ts';
import { MachineCalls } from './machine-calls.ts';
import { runSteps } from './run-steps.ts';

/** The most keys that one command expires or clears. */
const REMOVALS_MAX = 1000;
const PAGE_KEYS = 40;
const PREFIXES = [
  '\0',
  'a',
  'a\0',
  'a\0\0\0\0\0\0\0\0',
  'session/',
  '\xfe\xff',
  ...[55, 57, 300].map((n) => 'p'.repeat(n)),
];
const SUFFIXES: readonly ((n: number) => string)[] = [
  (n) => String(n).padStart(6, '0'),
  (n) => (Math.imul(n, 0x9e3779b1) >>> 0).toString(16),
  (n) => n.toString(2).slice(1).replaceAll('0', '\0').replaceAll('1', '\xff'),
  (n) => '\0'.repeat(n % 40),
  (n) => `${n % 3}${'x'.repeat(20)}${n}`,
];

const bytesOf = (key: string): Uint8Array => Buffer.from(key, 'latin1');
const textOf = ({ key }: { key: Uint8Array }): string => Buffer.from(key).toString('latin1');

interface Run {
  prefix: string;
  suffix: number;
  first: number;
  count: number;
  isDescending: boolean;
}
type Step =
  | { kind: 'put'; run: Run; valueBytes: number; ttlMs: number; spreadMs: number }
  | { kind: 'delete' | 'clear' | 'scan' | 'truncate'; run: Run }
  | { kind: 'elapse'; ms: number }
  | { kind: 'reload' };

/** Scripts whose steps each affect up to `keysMax` keys. */
export function scripts(keysMax: number): fc.Arbitrary<Step[]> {
  const run = fc.record({
    prefix: fc.constantFrom(...PREFIXES),
    suffix: fc.nat(SUFFIXES.length - 1),
    first: fc.nat(keysMax / 2),
    count: fc.integer({ min: 1, max: keysMax }),
    isDescending: fc.boolean(),
  });
  const put = fc.record({
    kind: fc.constant('put'),
    run,
    valueBytes: fc.constantFrom(0, 36, 100, 400),
    ttlMs: fc.constantFrom(0, 5, 300),
    spreadMs: fc.constantFrom(1, 3, 500),
  });
  const other = fc.record({ kind: fc.constantFrom('delete', 'clear', 'scan', 'truncate'), run });
  const elapse = fc.record({ kind: fc.constant('elapse'), ms: fc.constantFrom(6, 200, 900) });
  const reload = fc.constant<Step>({ kind: 'reload' });
  return fc.array(fc.oneof(put, put, put, other, other, other, elapse, reload), { maxLength: 24, size: 'max' });
}

export function checkScript(steps: readonly Step[]): void {
  const player = new Player();
  for (const step of steps) player.step(step);
  player.scan('', '');
  player.elapse(1000);
  player.clear('', '');
}

class Player {
  readonly #machine = new KvMachine();
  readonly #calls = new MachineCalls(this.#machine);
  /** The model: the time at which each key expires. */
  readonly #expiries = new Map<string, number>();
  #nowMs = 1;

  constructor() {
    this.#call('apply', encodeUpgrade(4));
  }

  step(step: Step): void {
    if (step.kind === 'reload')
      runSteps(this.#machine.restore(Array.from(this.#machine.snapshot(), (chunk) => chunk.slice())));
    else if (step.kind === 'elapse') this.elapse(step.ms);
    else {
      const { prefix, suffix, first, count, isDescending } = step.run;
      const keys = Array.from({ length: count }, (_, i) => prefix + SUFFIXES[suffix](first + i));
      if (isDescending) keys.reverse();
      const [from, to] = [keys[0], keys[count - 1]].sort();
      if (step.kind === 'put')
        for (const [i, key] of keys.entries())
          this.#put(key, step.valueBytes, step.ttlMs && step.ttlMs + ((i * 7919) % step.spreadMs));
      else if (step.kind === 'delete') for (const key of keys) this.#delete(key);
      else if (step.kind === 'clear') this.clear(from, to);
      else if (step.kind === 'scan') this.scan(from, isDescending ? '' : to);
      else this.#truncate(from, count);
    }
  }

  scan(from: string, to: string): void {
    const inside = this.#range(from, to);
    const ask = (flags: number) =>
      readRange(this.#call('query', encodeRange(bytesOf(from), bytesOf(to), PAGE_KEYS, flags)));
    assert.is(ask(RANGE_COUNT).count, inside.length);
    assert.equal(ask(RANGE_REVERSE).entries.map(textOf), inside.slice(-PAGE_KEYS).reverse());
    const listed = ask(0).entries.map(textOf);
    while (listed.length < inside.length) {
      const query = encodeRange(bytesOf(listed[listed.length - 1]), bytesOf(to), 0, RANGE_AFTER);
      const { entries } = readRange(this.#call('query', query));
      assert.ok(entries.length > 0, 'no key is missing');
      for (const entry of entries) listed.push(textOf(entry));
    }
    assert.equal(listed, inside);
  }

  clear(from: string, to: string): void {
    const inside = this.#range(from, to);
    for (let left = inside.length; left >= 0; left -= REMOVALS_MAX)
      this.#call('apply', encodeAtomic([], [item.clear(bytesOf(from), bytesOf(to))]));
    for (const key of inside) this.#expiries.delete(key);
    this.scan(from, to);
  }

  /** Checks that keys expire in the order of their times, and then of their bytes. */
  elapse(ms: number): void {
    this.#nowMs += ms;
    const timeOf = (key: string) => this.#expiries.get(key) as number;
    const due = this.#range('', '').filter((key) => timeOf(key) <= this.#nowMs);
    due.sort((one, other) => timeOf(one) - timeOf(other));
    const expired: string[] = [];
    for (let left = due.length; left >= 0; left -= REMOVALS_MAX) {
      const { revision } = readRange(this.#call('query', encodeRange(bytesOf('z'), bytesOf('z'))));
      this.#call('apply', kv.get('z'));
      for (let count = 0, hasMore = true; hasMore;) {
        const page = readHistory(this.#call('query', encodeHistory(revision + count)));
        expired.push(...page.changes.map(textOf));
        count += page.changes.length;
        hasMore = page.hasMore;
      }
    }
    assert.equal(expired, due);
    for (const key of due) this.#expiries.delete(key);
  }

  #put(key: string, valueBytes: number, ttlMs: number): void {
    this.#call('apply', kv.put(bytesOf(key), new Uint8Array(valueBytes), ttlMs));
    this.#expiries.set(key, ttlMs === 0 ? Number.POSITIVE_INFINITY : this.#nowMs + ttlMs);
  }

  #delete(key: string): void {
    const { status } = kv.decodeReply(this.#call('apply', kv.delete(bytesOf(key))));
    assert.is(status === 'ok', this.#expiries.delete(key));
  }

  /** Sends incomplete commands, whose keys the machine prefetches before it rejects them. */
  #truncate(key: string, seed: number): void {
    const atomic = encodeAtomic([item.present(bytesOf(key))], [item.put(bytesOf(key), bytesOf(key))]);
    for (const command of [atomic, encodeIdempotent(new Uint8Array(16), new Uint8Array(8), 1, atomic)])
      for (let length = seed % 7; length < command.length; length += 7) this.#call('apply', command.slice(0, length));
  }

  #range(from: string, to: string): string[] {
    return [...this.#expiries.keys()].filter((key) => key >= from && (to === '' || key < to)).sort();
  }

  #call(kind: 'apply' | 'query', payload: Uint8Array): Uint8Array {
    return this.#calls[kind](payload, this.#nowMs);
  }
}
