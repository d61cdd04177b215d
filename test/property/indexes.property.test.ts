/** Every answer of an index equals a sorted scan of the store, and a replica with indexes stays equal to one without. */
import { deepStrictEqual as same } from 'node:assert';
import * as fc from 'fast-check';
import { suite } from 'uvu';
import { json } from '../../src/api/codecs/codecs.ts';
import type { IndexDefinition, IndexPart } from '../../src/api/typed-kinds.ts';
import { encodeUtf8 } from '../../src/base/utf8.ts';
import { EntryTree } from '../../src/machine/indexes/entry-tree.ts';
import type { Leaf } from '../../src/machine/indexes/leaf.ts';
import {
  draft,
  entryByte,
  entryLength,
  HASH_WORD,
  makeRecord,
  NEVER_DUE,
  packRecord,
  setDueTime,
} from '../../src/machine/indexes/record.ts';
import { TimeSlice } from '../../src/replica/apply/time-slice.ts';
import { item } from '../../src/wire/kv/encode.ts';
import { effort } from '../support/effort.ts';
import { IndexedReplica, kvCommand, type Row, times } from '../support/indexed-replica.ts';

const test = suite('indexes against a scan');

const INDEXES: Record<string, IndexDefinition> = {
  keys: { of: 'v' },
  values: { of: 'v*', by: (value) => [value].flat() },
  sparse: { of: '*', by: (value, { key, name }) => (typeof value === 'number' ? [name, -value, key] : undefined) },
  // It changes its argument, draws a random number, and throws for most values.
  unruly: { of: 'v*', by: (value) => [Math.random() < 2, ...value.reverse()] },
  afterUnruly: { of: 'v*', by: (value) => (Array.isArray(value) ? value : undefined) },
};

const rankOf = (part: unknown): number => ['object', 'boolean', 'number', 'string'].indexOf(typeof part);

function compareParts(one: readonly IndexPart[], other: readonly IndexPart[]): number {
  for (let i = 0; i < one.length && i < other.length; i++) {
    const [a, b] = [one[i], other[i]];
    const order =
      rankOf(a) - rankOf(b) ||
      (typeof a === 'string' ? Buffer.compare(Buffer.from(a), Buffer.from(b as string)) : Number(a) - Number(b));
    if (order !== 0) return order;
  }
  return one.length - other.length;
}

/** `rows` are in the order of their keys, which the stable sort keeps among equal parts. */
function entriesOf({ of, by = () => [] }: IndexDefinition, rows: Row[]): { row: Row; parts: readonly IndexPart[] }[] {
  const entries = rows.flatMap((row) => {
    const [, key, name] = /^\{([^}]*)\}(.*)$/.exec(row[0]) as string[];
    const isCovered = of.endsWith('*') ? name.startsWith(of.slice(0, -1)) : name === of;
    if (!isCovered) return [];
    try {
      const parts = by(Array.isArray(row[1]) ? [...row[1]] : row[1], { key, name });
      return parts === undefined ? [] : [{ row, parts: parts as IndexPart[] }];
    } catch {
      return [];
    }
  });
  return entries.sort((one, other) => compareParts(one.parts, other.parts));
}

const part = fc.oneof(
  fc.constantFrom(null, false, true, 0, -1, 2, 10, '', '\0', 'a', 'a\0', '{x}', '\uffff', '😀', 'long'.repeat(60)),
  fc.double({ noNaN: true, noDefaultInfinity: true }).map((number) => number + 0),
  fc.string({ unit: 'binary', maxLength: 3 }),
);
const value = fc.oneof(part, fc.array(part, { maxLength: 3 }));
const command = fc.record({
  way: fc.constantFrom('put', 'put', 'many', 'delete', 'refused', 'kv', 'touch', 'clear'),
  key: fc.constantFrom('a', 'ab', 'é', 'a key of more than sixteen bytes'),
  name: fc.constantFrom('v', 'v1', 'v}é', 'w', ''),
  value,
  ttlMs: fc.constantFrom(0, 0, 15, 100),
});
const slot = fc.record({
  commands: fc.array(command, { maxLength: 8 }),
  event: fc.constantFrom('none', 'none', 'step', 'step', 'build', 'build', 'snapshot', 'migrate', 'suspend'),
  pick: fc.nat(1000),
});

function payloadOf(
  replica: IndexedReplica,
  { way, key, name, value, ttlMs }: typeof command extends fc.Arbitrary<infer Type> ? Type : never,
): Uint8Array {
  const stored = encodeUtf8(`{${key}}${name}`);
  const put = { name, value, ...(ttlMs > 0 && { ttlMs }) };
  if (way === 'kv') return kvCommand(item.put(stored, json.encode(value), ttlMs));
  if (way === 'touch') return kvCommand(item.touch(stored, ttlMs));
  if (way === 'clear') return kvCommand(item.clear(stored, Uint8Array.of(...stored, 0xff)));
  if (way === 'many')
    return replica.command(
      key,
      times(60, (i) => ({ ...put, name: name + i })),
    );
  return replica.command(key, way === 'delete' ? [{ name }] : way === 'put' ? [put] : [put, { name: 'refuse' }]);
}

function compare(replica: IndexedReplica, pick: number): void {
  const rows = replica.scan();
  for (const [name, definition] of Object.entries(INDEXES)) {
    if (replica.indexes.isBusy && replica.count(name) < 0) continue;
    if (name === 'unruly' && !replica.indexes.isBusy) {
      const unsortable = rows.filter(([key, value]) => /^\{[^}]*\}v/.test(key) && !Array.isArray(value));
      same(replica.count(name, [null]), 0);
      // A value that has expired counts until it is removed.
      same((replica.indexes.all.find((index) => index.name === name)?.unsortable ?? 0) >= unsortable.length, true);
    }
    const entries = entriesOf(definition, rows);
    same(
      replica.list(name),
      entries.map(({ row }) => row),
    );
    const given = entries[pick % entries.length]?.parts.slice(0, 1 + (pick % 2)) ?? [];
    const wanted = entries.filter(({ parts }) => compareParts(parts.slice(0, given.length), given) === 0);
    same(replica.count(name, given), wanted.length);
    same(replica.list(name, given, 1 + (pick % 40), true), wanted.map(({ row }) => row).reverse());
  }
}

test('indexes agree with a scan through every kind of write, pause and rebuild, and change no result', async () => {
  const property = fc.property(
    fc.array(slot, { minLength: 5, maxLength: 14 }),
    fc.integer({ min: 1, max: 50 }),
    (slots, sliceCalls) => {
      const ms = Float64Array.of(1);
      const replica = new IndexedReplica(INDEXES, new TimeSlice({ ms, read: () => void ms[0]++ }, sliceCalls));
      const plain = new IndexedReplica({});
      const step = (): void => replica.indexes.step({ stride: 3, charge: () => true });
      replica.onPause = step;
      for (const [at, { commands, event, pick }] of slots.entries()) {
        plain.logTimeMs = replica.logTimeMs += 10;
        const payloads = commands.map((given) => payloadOf(replica, given));
        const replies = plain.apply(...payloads);
        if (event === 'snapshot') replica.install(plain.image());
        // After the snapshot, the commands are duplicates.
        same(replica.apply(...payloads), event === 'snapshot' ? [] : replies);
        if (event === 'migrate') for (const one of [replica, plain]) one.switchTo(2 + at);
        if (event === 'suspend') for (const is of [true, false]) replica.indexes.setSuspended(pick % 5, is);
        if (event === 'step') step();
        if (event === 'build') replica.build();
        same(replica.applier.digest, plain.applier.digest);
        compare(replica, pick);
      }
      compare(replica.build(), 0);
      same(Buffer.concat(replica.image()).equals(Buffer.concat(plain.image())), true, 'the snapshots differ');
    },
  );
  await fc.assert(property, { numRuns: effort(20, 300), endOnFailure: true });
});

test('a tree equals a sorted map while it grows and shrinks, even if keys share hashes', async () => {
  const sweep = fc.record({
    from: fc.nat(1500),
    count: fc.integer({ min: 1, max: 1500 }),
    factor: fc.constantFrom(0, 0, 1, 9972, 7919),
    width: fc.constantFrom(1, 30, 1000),
  });
  const property = fc.property(
    fc.array(sweep, { minLength: 3, maxLength: 6 }),
    fc.constantFrom(-1, 0x300001ff),
    (sweeps, hashMask) => {
      const [tree, model, record] = [new EntryTree(), new Map<number, string>(), makeRecord()];
      const dues = new Map<string, number>();
      const recordOf = (entry: string): Int32Array => {
        draft.set(Buffer.from(entry, 'latin1'));
        packRecord(record, Math.max(0, entry.indexOf('{')), entry.length);
        record[HASH_WORD] &= hashMask;
        return record;
      };
      // The first sweep splits branches, and the factor 0 deletes.
      for (const { from, count, factor, width } of [
        { from: 0, count: 1500, factor: 1, width: 1000 },
        ...sweeps,
        { from: 0, count: 3000, factor: 0, width: 1 },
      ]) {
        for (let key = from; key < from + count; key++) {
          const entry = `\x05${String((key * factor) % 9973).padEnd((key * 37) % width, '\xe9')}\0\0{${key}`;
          recordOf(entry);
          dues.set(entry, (key + count) % 3 === 0 ? NEVER_DUE : (key * 31 + from) % 500);
          if (dues.get(entry) !== NEVER_DUE) setDueTime(record, 0, dues.get(entry) as number);
          tree[factor === 0 ? 'delete' : 'set'](record);
          if (factor === 0) model.delete(key);
          else model.set(key, entry);
        }
        const sorted = [...model.values()].sort();
        let rank = 0;
        for (let leaf: Leaf | undefined = tree.leafOf(recordOf('')); leaf !== undefined; leaf = leaf.next) {
          if (leaf.next !== undefined) same(leaf.next.previous?.id, leaf.id);
          leaf.sort();
          for (let slot = 0; slot < leaf.count; slot++) {
            const at = leaf.positionOf(slot);
            const bytes = Buffer.allocUnsafe(entryLength(leaf.words, at));
            for (let i = 0; i < bytes.length; i++) bytes[i] = entryByte(leaf.words, at, i);
            same(bytes.toString('latin1'), sorted[rank]);
            const selected = tree.select(rank);
            same([selected.leaf.id, selected.slot], [leaf.id, slot]);
            same(tree.rank(recordOf(sorted[rank])), rank++);
          }
        }
        same([rank, tree.count], [model.size, model.size]);
        for (let first = 0; first < sorted.length; first += 7) {
          const end = first + 1 + (first % 5) ** 4;
          const least = Math.min(...sorted.slice(first, end).map((entry) => dues.get(entry) as number));
          same(
            [tree.hasDue(first, end, least - 1), least === NEVER_DUE || tree.hasDue(first, end, least)],
            [false, true],
          );
        }
      }
      same([tree.bytes, tree.leafOf(recordOf('')).next?.id], [0, undefined]);
    },
  );
  await fc.assert(property, { numRuns: effort(5, 100), endOnFailure: true });
});

test.run();
