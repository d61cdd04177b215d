/** Generates checks and operations for an upgraded kv machine. They use few keys, so that they often collide. */
import * as fc from 'fast-check';
import { type Item, item } from '../../src/wire/kv/encode.ts';

export const bytes = (text: string): Uint8Array => new Uint8Array(Buffer.from(text, 'latin1'));

export const key = fc.nat(11).map((n) => bytes(`${'k\0'.repeat(n % 3)}${'z'.repeat(n % 5)}${n}`));
const value = fc.oneof(
  fc.string({ maxLength: 90 }).map((text) => new Uint8Array(Buffer.from(text, 'utf8'))),
  fc.integer({ min: -20, max: 20 }).map((n) => bytes(String(n))),
  fc.constant(bytes(String(2 ** 53 - 1))),
);
const ttl = fc.constantFrom(0, 0, 1, 30, 2 ** 40);
const revision = fc.nat(30);

export const check = fc.oneof(
  fc.tuple(key, revision).map(([name, expected]) => item.revision(name, expected)),
  key.map((name) => item.revision(name, 0)),
  key.map((name) => item.present(name)),
  fc.tuple(key, value).map(([name, expected]) => item.equals(name, expected)),
);
export const operation: fc.Arbitrary<Item> = fc.oneof(
  fc.tuple(key, value, fc.oneof(ttl, fc.constant(-1))).map(([name, content, time]) => item.put(name, content, time)),
  key.map((name) => item.get(name)),
  key.map((name) => item.delete(name)),
  fc.tuple(key, fc.integer({ min: -9, max: 9 }), ttl).map(([name, by, time]) => item.increment(name, by, time)),
  fc.tuple(key, ttl, fc.oneof(fc.constant(0), revision)).map(([name, time, one]) => item.touch(name, time, one)),
  fc.tuple(key, key).map(([from, to]) => item.clear(from, to)),
  fc.tuple(key, fc.nat(9000)).map(([name, cost]) => item.take(name, cost, 20_000)),
);
