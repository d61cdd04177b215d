/** Temporal values in codecs, snapshots, timers and indexes, and under the rules of 0.13. */
import { throws } from 'node:assert/strict';
import { runInNewContext } from 'node:vm';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { json } from '../../../src/api/codecs/codecs.ts';
import { structured } from '../../../src/api/codecs/structured-codec.ts';
import { RULES_13, TEMPORAL_VALUES_FROM } from '../../../src/base/rules.ts';
import { finishSteps } from '../../../src/base/steps.ts';
import { showValue } from '../../../src/cli/args/machine-values.ts';
import { defineMachine } from '../../../src/machine/define-machine.ts';
import { differenceOf } from '../../../src/machine/plain-state/state-difference.ts';
import { fingerprintState } from '../../../src/machine/plain-state/state-fingerprint.ts';
import { decodeState, encodeState } from '../../../src/machine/plain-state/state-image.ts';
import { encodeChanged } from '../../../src/store/value-fields.ts';
import { partEnd, writeParts } from '../../../src/wire/kv/index-format.ts';
import { AppliedMachine, START_MS } from '../../support/applied-machine.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the values are of any type
type Any = any;

const test = suite('machine/temporal-values');
const YEAR_MS = 31_557_600_000;
const at = (ms: number, ns = 0n): Temporal.Instant => new Temporal.Instant(BigInt(ms) * 1_000_000n + ns);
const VALUES: object[] = [
  ...[at(0, -1n), at(8.64e15), at(START_MS, 7n), runInNewContext('new Temporal.Instant(5n)')],
  Temporal.ZonedDateTime.from('2027-10-31T02:30+01:00[Europe/Berlin][u-ca=japanese]'),
  at(5).toZonedDateTimeISO('-03:30'),
  Temporal.Duration.from({ years: -1, milliseconds: -1500, nanoseconds: -1e21 }),
  Temporal.PlainDate.from('-012027-03-01[u-ca=gregory]'),
  Temporal.PlainTime.from('23:59:59.999999999'),
  Temporal.PlainDateTime.from('2027-03-01T09:30:00.000000001[u-ca=hebrew]'),
  new Temporal.PlainYearMonth(2020, 5, 'iso8601', 15),
  Temporal.PlainDate.from('2027-03-01[u-ca=hebrew]').toPlainMonthDay(),
];
const describe = (value: Any): unknown[] => [
  value[Symbol.toStringTag],
  value.toString({ calendarName: 'always' }),
  value.milliseconds,
];

function shardOf(fields: object, rules: number): AppliedMachine {
  const shard = new AppliedMachine(defineMachine({ codec: structured, ...fields } as Any) as Any);
  shard.raiseRules(rules);
  return shard;
}

test('structured and snapshots keep every class exactly', () => {
  const image = finishSteps(encodeState([...VALUES, VALUES[0]], json));
  const restored = finishSteps(decodeState(image, json)) as object[];
  assert.is(restored.pop(), restored[0]);
  for (const read of [structured.decode(structured.encode(VALUES)), restored])
    assert.equal(read.map(describe), VALUES.map(describe));
  assert.is(Buffer.from(structured.encode(at(1))).toString(), 'T\x0f\0\0\0Instant 1000000');
});

test('a damaged value is not in the format', () => {
  for (const text of ['', 'Now 1', 'Instant x', 'Instant 1e99', 'ZonedDateTime 1 No/Where', 'PlainMonthDay 1']) {
    const bytes = Buffer.from(`T${String.fromCharCode(text.length)}\0\0\0${text}`);
    throws(() => structured.decode(bytes), { code: 'ERR_SYNOD_VALUE' }, text);
  }
});

test('what compares or shows values looks into them', () => {
  const hashOf = (value: unknown) => finishSteps(fingerprintState({ value })).hash;
  assert.is(new Set([undefined, ...[...VALUES, at(0, -1n)].map(hashOf)]).size, 1 + VALUES.length);
  assert.equal(
    [1, 2].map((ms) => finishSteps(differenceOf({ due: at(1) }, { due: at(ms) }))),
    [undefined, 'state.due'],
  );
  const shown = showValue('structured', structured.encode({ due: new Map([[1, at(0)]]) })).text;
  assert.is(shown, '{ due: Map(1) { 1 => Instant 1970-01-01T00:00:00Z } }');

  const validate = (value: unknown) =>
    typeof value === 'string' ? { value: Temporal.Instant.from(value) } : { issues: [{ message: 'no text' }] };
  const [codec, stored] = [json.of({ '~standard': { validate } }), '"2027-03-01T00:00:00Z"'];
  assert.is(
    encodeChanged(codec, stored, (value) => value),
    stored,
  );
  throws(() => encodeChanged(codec, stored, () => at(1)), /no text/, 'the change must not be dropped');
});

test('moments sort among dates and numbers, to the nanosecond', () => {
  const entryOf = (part: unknown): Buffer => {
    const bytes = Buffer.alloc(64);
    const end = writeParts(bytes, 0, [part]);
    assert.is(partEnd(bytes, 0), end);
    return bytes.subarray(0, writeParts(bytes, end, ['z']));
  };
  const parts = [-1, at(0, -1n), new Date(0), at(0, 9n), at(0, 10n).toZonedDateTimeISO('UTC'), at(0, 999_999n), 1n];
  const entries = parts.map(entryOf);
  assert.ok(entries.every((entry, i) => i === 0 || Buffer.compare(entries[i - 1], entry) < 0));
  assert.ok(entryOf(at(5)).equals(entryOf(new Date(5))));
  throws(() => entryOf(Temporal.Duration.from('PT1H')), /Invalid part/);
});

const TIMERS = {
  state: 'store',
  apply(_state: Any, [ms, ns, zone]: Any, { setTimer }: Any) {
    try {
      const when = ns === undefined ? new Date(ms) : at(ms, ns);
      setTimer('due', zone === undefined ? when : (when as Temporal.Instant).toZonedDateTimeISO(zone));
      return 'set';
    } catch (error) {
      return (error as Error).message;
    }
  },
  onTimer: (state: Any) => state.put('fired', Date.now() - START_MS),
  query: (state: Any) => state.get('fired'),
};

test('a timer takes an Instant or a ZonedDateTime, and never fires before it', () => {
  const shard = shardOf(TIMERS, TEMPORAL_VALUES_FROM);
  shard.propose('a', [START_MS + 50, 0n]);
  shard.propose('b', [START_MS + 50, 1n, 'Asia/Tokyo']);
  for (shard.logTimeMs = 49; shard.logTimeMs < 53; shard.logTimeMs++) shard.apply();
  assert.equal([shard.read('a'), shard.read('b')], [50, 51]);
  assert.is(shard.propose('a', [START_MS + 139 * YEAR_MS]), 'set');
  assert.match(shard.propose('a', [START_MS + 140 * YEAR_MS]) as string, 'more than 139 years away');
  assert.match(shard.propose('a', [Number.NaN]) as string, 'expected milliseconds, a Date, an Instant');
});

test('a value may live for a century, but a Unix time is no duration', () => {
  function apply(state: Any, ttlMs: number): unknown {
    try {
      state.put('a', 1, { ttlMs });
      return 'stored';
    } catch (error) {
      return (error as Error).message;
    }
  }
  const fields = { state: 'store', apply, query: (state: Any) => state.ttlMs('a') };
  const shard = shardOf(fields, TEMPORAL_VALUES_FROM);
  assert.equal([shard.propose('k', 100 * YEAR_MS), shard.read('k')], ['stored', 100 * YEAR_MS]);
  assert.match(shard.propose('k', START_MS + 5) as string, 'looks like a Unix time');
  assert.match(shard.propose('k', 140 * YEAR_MS) as string, 'more than 139 years');
  assert.match(shardOf(fields, RULES_13).propose('k', 100 * YEAR_MS) as string, 'expected a positive whole number');
});

test('under the rules of 0.13, a handler neither gets nor passes a Temporal value', () => {
  for (const ms of [START_MS + 50, START_MS + 140 * YEAR_MS])
    assert.match(shardOf(TIMERS, RULES_13).propose('a', [ms, 0n]) as string, 'expected milliseconds or a Date, got');
  for (const [fields, message] of [
    [{ state: 'store' }, /needs Synod 0\.14 on every member/],
    [{ init: () => 0 }, /^The machine's codec cannot decode this command/],
  ] as const) {
    const shard = shardOf({ ...fields, apply: (_: Any, value: unknown) => value, query: () => 0 }, RULES_13);
    throws(() => shard.propose('k', [at(1)]), { code: 'ERR_SYNOD_VALUE', message });
    assert.is(shard.replies[0][0], 1, 'the status that 0.13 gives to what it cannot decode');
    shard.raiseRules(TEMPORAL_VALUES_FROM);
    assert.ok(at(1).equals(shard.propose('k', at(1)) as Any));
  }
});

test('a snapshot has a Temporal value whichever rules have made it', () => {
  const fields = {
    init: () => [],
    apply: (state: Any, ms: number) => state.push(at(ms)),
    query: (state: Any) => state,
  };
  const machine: Any = defineMachine({ codec: structured, ...fields } as Any);
  const shard = shardOf(fields, RULES_13);
  shard.propose('k', 1);
  shard.restart(machine);
  shard.raiseRules(TEMPORAL_VALUES_FROM);
  shard.propose('k', 2);
  for (let i = 0; i < 2; i++) shard.restart(machine);
  assert.equal((shard.read('k') as object[]).map(describe), [at(1), at(2)].map(describe));
});

test.run();
