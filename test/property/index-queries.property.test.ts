/** A handle's `list` and `count` agree with a filter over the values as they were written, or refuse a wrong type. */
import { rejects, deepStrictEqual as same } from 'node:assert';
import * as fc from 'fast-check';
import { suite } from 'uvu';
import { json } from '../../src/api/codecs/codecs.ts';
import { structured } from '../../src/api/codecs/structured-codec.ts';
import type { IndexPart } from '../../src/api/typed-kinds.ts';
import { effort } from '../support/effort.ts';
import { IndexedShards } from '../support/indexed-shards.ts';

const test = suite('queries of an index against a filter');
type Part = IndexPart | undefined;

const around = (base: bigint) => fc.bigInt(-300n, 300n).chain((n) => fc.constantFrom(base + n, n - base));
const TYPES = {
  boolean: fc.boolean(),
  string: fc.constantFrom('', '\0', '7', '10', 'a', 'a\0', 'true', '\uffff', '😀', '\u{10ffff}'),
  number: fc.constantFrom(-(2 ** 60), -1.5, 0, 7, 10, 2 ** 53, 2 ** 60, Number.MAX_VALUE),
  date: fc.constantFrom(0, 7, 10, 1e12, 2e12).map((ms) => new Date(ms)),
  bigint: fc.oneof(fc.constantFrom(0n, 7n, 2n ** 60n), ...[53n, 60n, 1024n, 1100n].map((bits) => around(1n << bits))),
};
const missing = fc.constantFrom(undefined, null);
const unusual = fc.constantFrom(Number.NaN, new Date(Number.NaN), Infinity, -Infinity);
const anyPart = fc.oneof(...Object.values(TYPES));

const plain = (part: Part) => (part instanceof Date ? part.getTime() : part);
const typeOf = (part: Part): string =>
  (plain(part) ?? null) === null || Number.isNaN(plain(part))
    ? 'null'
    : (typeof plain(part)).replace('bigint', 'number');
const rankOf = (part: Part): number => ['null', 'boolean', 'number', 'string'].indexOf(typeOf(part));

function compare(one: Part, other: Part): number {
  if (rankOf(one) !== rankOf(other) || rankOf(one) === 0) return rankOf(one) - rankOf(other);
  if (typeof one === 'string') return Buffer.compare(Buffer.from(one), Buffer.from(other as string));
  const [a, b] = [plain(one), plain(other)] as number[];
  return Number(a > b) - Number(a < b);
}

/** The values of a field. JSON has no bigints, and cannot tell a date from a string in the same field. */
function columns(isJson: boolean): fc.Arbitrary<fc.Arbitrary<Part>> {
  const { boolean, string, number, date } = TYPES;
  const all: fc.Arbitrary<Part>[] = isJson
    ? [boolean, string, number, date, fc.oneof(boolean, string, number)]
    : [...Object.values(TYPES), fc.oneof(anyPart, unusual)];
  return fc.constantFrom(missing, ...all.map((type) => fc.oneof(type, type, type, missing)));
}

const story = fc
  .boolean()
  .chain((isJson) => fc.tuple(fc.constant(isJson), columns(isJson), columns(isJson)))
  .chain(([isJson, a, b]) => {
    const given = (own: fc.Arbitrary<Part>) =>
      fc.oneof(own, own, own, own, anyPart).map((part) => (typeOf(part) === 'null' ? null : (part as IndexPart)));
    const query = fc.constantFrom(0, 1, 1, 2).chain((length) => {
      const bound = length === 2 ? fc.constant(null) : fc.oneof(fc.constant(null), given([a, b][length]));
      return fc.record({
        parts: fc.tuple(given(a), given(b)).map((parts) => parts.slice(0, length)),
        ...{ from: bound, to: bound, reverse: fc.boolean() },
        ...{ offset: fc.constantFrom(0, 0, 1, 3, 11), limit: fc.constantFrom(1, 4, Infinity), pick: fc.nat(40) },
      });
    });
    return fc.record({
      isJson: fc.constant(isJson),
      shards: fc.constantFrom(1, 3),
      // Later writes replace earlier ones, so types also leave the index.
      writes: fc.array(fc.record({ key: fc.nat(30), a, b }), { maxLength: 40, size: 'max' }),
      queries: fc.array(query, { minLength: 25, maxLength: 25 }),
    });
  });

test('every type of part, missing fields and bounds of other types, under both codecs', async () => {
  const property = fc.property(story, async ({ isJson, shards, writes, queries }) => {
    const indexes = { both: { of: 'v', by: ({ a, b }: Record<string, Part>) => [a, b] } };
    const host = new IndexedShards(indexes, shards, isJson ? json : structured);
    const index = host.index('both');
    const values = new Map<string, Part[]>();
    host.put('k0', { a: 'replaced', b: true });
    host.put('k0', undefined);
    for (const { key, a, b } of writes) {
      const stored = (part: Part) => (isJson && part instanceof Date ? part.toISOString() : part);
      host.put(`k${key}`, { ...(a !== undefined && { a: stored(a) }), b: stored(b) });
      values.set(`k${key}`, [a, b]);
    }
    const sorted = [...values].sort(
      ([key, one], [otherKey, other]) =>
        compare(one[0], other[0]) || compare(one[1], other[1]) || compare(`${key}}`, `${otherKey}}`),
    );
    const cursors = (await index.list().toArray()).map(({ cursor }) => cursor);
    const written = (position: number): Part[] => sorted.map(([, parts]) => parts[position]);
    const isTextOfDates = (position: number): boolean =>
      isJson && written(position).some((part) => part instanceof Date);

    for (const { parts, from, to, pick, ...paging } of queries) {
      // Only the values that have the query's preceding parts decide.
      const isWrong = (part: Part, position: number): boolean => {
        const types = sorted
          .filter(([, own]) => parts.slice(0, position).every((earlier, i) => compare(own[i], earlier) === 0))
          .map(([, own]) => (isJson && own[position] instanceof Date ? 'string' : typeOf(own[position])));
        return part !== null && types.some((type) => type !== 'null') && !types.includes(typeOf(part));
      };
      const given = [...parts, from, to].map((part, i) => [part, Math.min(i, parts.length)] as const);
      if (given.some(([part, position]) => isWrong(part, position))) {
        const refusal = { code: 'ERR_SYNOD_KEY', message: /has (\w+s and )?\w+s as part \d, but got the / };
        await rejects(index.list(parts, { from, to, ...paging }).toArray(), refusal);
        await rejects(index.count(parts, { from, to }), refusal);
      }
      // The remedy that the error names for dates must give the range that was meant.
      const sent = given.map(([part, at]) => (part instanceof Date && isTextOfDates(at) ? part.toISOString() : part));
      if (given.some(([part, at], i) => isWrong(sent[i], at) || (isTextOfDates(at) && typeof part === 'string')))
        continue;
      const matches = ([, own]: [string, Part[]]): boolean =>
        parts.every((part, i) => compare(own[i], part) === 0) &&
        (from === null || compare(own[parts.length], from) >= 0) &&
        (to === null || compare(own[parts.length], to) < 0) &&
        ((from === null) === (to === null) || typeOf(own[parts.length]) === typeOf(from ?? to));
      const [prefix, bounds] = [sent.slice(0, -2), { from: sent.at(-2), to: sent.at(-1) }];
      same(await index.count(prefix, bounds), sorted.filter(matches).length);
      const after = pick % 2 === 0 ? cursors[pick / 2] : undefined;
      const rest =
        after === undefined ? sorted : paging.reverse ? sorted.slice(0, pick / 2) : sorted.slice(pick / 2 + 1);
      const keys = rest.filter(matches).map(([key]) => key);
      const wanted = (paging.reverse ? keys.reverse() : keys).slice(paging.offset, paging.offset + paging.limit);
      const listing = index.list(prefix, { ...bounds, ...paging, after });
      const streamed: string[] = [];
      for await (const { key } of listing) streamed.push(key);
      same([(await listing.toArray()).map(({ key }) => key), streamed], [wanted, wanted]);
    }
  });
  await fc.assert(property, { numRuns: effort(60, 1500), endOnFailure: true });
});

test.run();
