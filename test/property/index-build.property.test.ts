/** A build in bulk ends with the entries of a model, whatever changes during its scan and its load. */
import { deepStrictEqual as same } from 'node:assert';
import * as fc from 'fast-check';
import { suite } from 'uvu';
import type { IndexDefinition } from '../../src/api/typed-kinds.ts';
import { draft, entryByte, entryLength, makeRecord, packRecord } from '../../src/machine/indexes/record.ts';
import { RecordSorter } from '../../src/machine/indexes/record-sorter.ts';
import { effort } from '../support/effort.ts';
import { IndexedReplica, type Row, times, type Write } from '../support/indexed-replica.ts';

const test = suite('builds of indexes against a model');

test('the sorter orders records of any length, also if they differ only in trailing zeros', async () => {
  const text = fc.string({ unit: fc.constantFrom('\0', '\0', 'a', '\x80', '\xff'), maxLength: 9 });
  const property = fc.property(
    fc.array(text, { minLength: 1, maxLength: 70, size: 'max' }),
    fc.constantFrom(1, 2, 7, 200, 1000),
    fc.constantFrom(1, 1, 3, 32),
    fc.integer({ min: 2, max: 5 }),
    (texts, width, runPages, runsPerMerge) => {
      // Two texts with padding between them give up to 4,900 records, which fill many runs if they are long.
      const all = texts.flatMap((head) => texts.map((tail) => `${head.padEnd(width, 'p')}${tail}`));
      const entries = [...new Set(all)].slice(0, 1_000_000 / width);
      const [sorter, record] = [new RecordSorter(runPages, runsPerMerge), makeRecord()];
      for (const entry of entries) {
        draft.set(Buffer.from(entry, 'latin1'));
        packRecord(record, 0, entry.length);
        sorter.add(record);
      }
      const taken = times(sorter.count, () => {
        sorter.take(record, 0);
        const bytes = Buffer.allocUnsafe(entryLength(record, 0));
        for (let i = 0; i < bytes.length; i++) bytes[i] = entryByte(record, 0, i);
        return bytes.toString('latin1');
      });
      same(taken, entries.sort());
    },
  );
  await fc.assert(property, { numRuns: effort(25, 1000), endOnFailure: true });
});

const KEYS = 1200;
const nameOf = (key: number): string => `v${1000 + key}`;
/** The long parts give a few hundred entries to a run. `odd` leaves half of the values out. */
const INDEXES: Record<string, IndexDefinition> = {
  all: { of: 'v*', by: (value: number) => ['p'.repeat(300), value] },
  odd: { of: 'v*', by: (value: number) => (value % 2 === 1 ? [value] : undefined) },
};

const round = fc.record({
  way: fc.constantFrom('put', 'put', 'expiring', 'delete'),
  first: fc.nat(KEYS),
  count: fc.constantFrom(0, 1, 5, 60),
  factor: fc.integer({ min: 1, max: 5000 }),
  /** The number of steps of the build that follow. */
  steps: fc.integer({ min: 1, max: 100 }),
});

test('writes, deletes, expiry, a migration, a snapshot and a resumed index in a build leave the entries of the model', async () => {
  const property = fc.property(
    fc.array(round, { minLength: 5, maxLength: 20 }),
    fc.record({ resumedAt: fc.nat(60), migratedAt: fc.nat(80), restoredAt: fc.nat(120) }),
    (rounds, { resumedAt, migratedAt, restoredAt }) => {
      const replica = new IndexedReplica(INDEXES);
      const model = new Map<string, { value: number; endMs: number }>();
      const write = (writes: Write[]): void => {
        replica.propose('a', writes);
        for (const { name, value, ttlMs = Number.POSITIVE_INFINITY } of writes)
          if (value === undefined) model.delete(name);
          else model.set(name, { value: value as number, endMs: replica.logTimeMs + ttlMs });
      };
      const ttlOf = (key: number) => (key % 9 === 0 ? { ttlMs: 1 + (key % 500) } : {});
      write(times(KEYS, (key) => ({ name: nameOf(key), value: (key * 7919) % 1009, ...ttlOf(key) })));
      for (let turn = 0; replica.indexes.isBusy; turn++) {
        const { way, first, count, factor, steps } = rounds[turn % rounds.length];
        replica.logTimeMs += 10;
        write(
          times(count, (i) => ({
            name: nameOf((first + 37 * turn + 11 * i) % (KEYS + 100)),
            ...(way !== 'delete' && { value: ((turn + i) * factor) % 1009 }),
            ...(way === 'expiring' && { ttlMs: 5 + 10 * i }),
          })),
        );
        if (turn === resumedAt) for (const is of [true, false]) replica.indexes.setSuspended(turn % 2, is);
        if (turn === migratedAt) {
          replica.switchTo(2);
          model.set('v', { value: 2, endMs: Number.POSITIVE_INFINITY });
        }
        if (turn === restoredAt) replica.install(replica.image());
        replica.indexes.step({ stride: steps, charge: () => true });
      }
      const rows = [...model]
        .filter(([, { endMs }]) => endMs > replica.logTimeMs)
        .sort(([name, { value }], [otherName, other]) => value - other.value || (name < otherName ? -1 : 1))
        .map(([name, { value }]): Row => [`{a}${name}`, value]);
      const odd = rows.filter(([, value]) => (value as number) % 2 === 1);
      same([replica.list('all'), replica.list('odd')], [rows, odd]);
      same([replica.count('all'), replica.count('odd')], [rows.length, odd.length]);
      // Every loaded entry can be found by its key, and no memory of the build is left.
      write([...model.keys()].map((name) => ({ name })));
      for (const { entries } of replica.indexes.all) same([entries.count, entries.bytes], [0, 0]);
    },
  );
  await fc.assert(property, { numRuns: effort(12, 500), endOnFailure: true });
});

test.run();
