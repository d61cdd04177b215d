/**
 * Calls every method of `Temporal`, `Date` and `Intl` in a handler, on a host in the cluster's zone and on one elsewhere.
 * The methods are found by reflection, so one that a later Node.js adds is covered too.
 */
import { inspect } from 'node:util';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RULES_13, ZONED_TEMPORAL_FROM } from '../../../../src/base/rules.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { installEnvironment } from '../../../../src/machine/environment/determinism.ts';
import { AppliedMachine } from '../../../support/applied-machine.ts';

type Callable = (...args: unknown[]) => unknown;

const test = suite('machine/environment/local-times');
const ELSEWHERE = { host: 'Pacific/Chatham', cluster: 'Europe/Berlin' };
/** Half an hour before the clocks of Berlin go forward. */
const MS = Date.UTC(2026, 2, 29, 0, 30);
const TEXT = '2026-03-29T02:30:00';
const TIME_OPTIONS = [
  { timeStyle: 'full' },
  { dateStyle: 'full' },
  { timeZoneName: 'long' },
  { timeZone: 'Asia/Tokyo' },
];

/** Functions, because some methods change their object. */
const TIMES: (() => object)[] = [
  () => new Date(MS),
  () => Temporal.Instant.fromEpochMilliseconds(MS),
  () => Temporal.ZonedDateTime.from(`${TEXT}[America/Lima]`),
  () => Temporal.PlainDateTime.from(TEXT),
  () => Temporal.PlainDate.from(TEXT),
  () => Temporal.PlainTime.from(TEXT),
  () => Temporal.PlainYearMonth.from(`${TEXT}[u-ca=gregory]`),
  () => Temporal.PlainMonthDay.from(`${TEXT}[u-ca=gregory]`),
  () => Temporal.Duration.from('P1DT2H'),
];

const argumentLists = (): unknown[][] => [
  ...[[], [1], [99], [2026, 2, 29, 2, 30], [MS], [MS, MS + 1e7], [TEXT], ['March 29, 2026'], ['day'], [{ hours: 2 }]],
  ['en-US'],
  ...[...TIME_OPTIONS, null, { timeZone: null }, { timeZone: undefined }, { type: 'region' }].map((options) => [
    'en-US',
    options,
  ]),
  ...TIMES.flatMap((make) => [[make()], [make(), make()]]),
];

/** The objects on which the methods of a class are called. */
function samplesOf(Class: new (...args: unknown[]) => object): (() => object)[] {
  const built = [{}, ...TIME_OPTIONS, { type: 'region' }].map((options) => () => new Class('en-US', options));
  const candidates = Object.values(Object.getOwnPropertyDescriptors(Intl)).some(({ value }) => value === Class)
    ? built
    : TIMES;
  return candidates.filter((make) => outcomeOf(() => make() instanceof Class) === 'true');
}

function outcomeOf(call: () => unknown): string {
  try {
    const result = call();
    if (result instanceof Intl.DateTimeFormat) return inspect(result.resolvedOptions());
    return typeof result === 'object' && !(result instanceof Date) ? JSON.stringify(result) : inspect(result);
  } catch {
    return 'throws';
  }
}

/** Returns the outcome of each call, by its description. */
function walk(): Map<string, string> {
  const outcomes = new Map<string, string>();
  const tryAll = (path: string, call: Callable): void => {
    for (const [at, args] of argumentLists().entries()) {
      // Without a date, these read the real clock, which the manual forbids.
      if (args.length === 0 && /DateTimeFormat.*\.format/.test(path)) continue;
      outcomes.set(
        `${path}(${at})`,
        outcomeOf(() => call(...args)),
      );
    }
  };
  const visitMembers = (path: string, owner: object, make: () => object): void => {
    for (const key of Reflect.ownKeys(owner)) {
      if (key === 'constructor' || key === 'prototype') continue;
      const name = `${path}.${String(key)}`;
      const member: unknown = Reflect.get(make(), key);
      if (typeof member !== 'function')
        outcomes.set(
          name,
          outcomeOf(() => member),
        );
      else tryAll(name, (...args) => (make() as Record<PropertyKey, Callable>)[key](...args));
    }
  };
  const visit = (path: string, value: unknown): void => {
    if (Object(value) !== value) return;
    const owner = value as (new (...args: unknown[]) => object) & Callable;
    visitMembers(path, owner, () => owner);
    if (typeof owner !== 'function')
      for (const key of Object.getOwnPropertyNames(owner)) visit(`${path}.${key}`, owner[key]);
    else if (owner.prototype !== undefined) {
      tryAll(path, owner);
      tryAll(`new ${path}`, (...args) => new owner(...args));
      const samples = samplesOf(owner);
      assert.ok(samples.length > 0, `Add a sample of ${path} to this test.`);
      for (const [at, make] of samples.entries()) visitMembers(`${path}#${at}`, owner.prototype, make);
    }
  };
  for (const [name, value] of Object.entries({ Temporal, Date, Intl })) visit(name, value);
  return outcomes;
}

interface Zones {
  /** The value of `TZ`. */
  host: string;
  cluster: string;
}

/** Returns what `work` gives in a command, and then in a query. */
function inHandlers<Result>({ host, cluster }: Zones, rules: number, work: () => Result, hasQuery = true): Result[] {
  const { TZ } = process.env;
  process.env['TZ'] = host;
  const uninstall = installEnvironment(cluster);
  try {
    const results: Result[] = [];
    const run = (): void => void results.push(work());
    const replica = new AppliedMachine(defineMachine({ state: 'store', apply: run, query: run }) as never);
    replica.raiseRules(rules);
    replica.propose('k', null);
    if (hasQuery) replica.read('k', null);
    return results;
  } finally {
    uninstall();
    if (TZ === undefined) delete process.env['TZ'];
    else process.env['TZ'] = TZ;
  }
}

// The second host has the cluster's offset, but no name for it.
for (const [{ host, cluster }, zoneName] of [
  [ELSEWHERE, 'Central European Standard Time'],
  [{ host: 'JST-9', cluster: 'Etc/GMT-9' }, 'GMT+09:00'],
] as const)
  test(`no method of Temporal, Date or Intl shows the host's zone ${host} in a handler`, () => {
    const [[own], [other]] = [cluster, host].map((zone) =>
      inHandlers({ host: zone, cluster }, ZONED_TEMPORAL_FROM, walk, false),
    );
    assert.equal([...other.keys()], [...own.keys()]);
    const differing = [...own].filter(([call, outcome]) => other.get(call) !== outcome);
    assert.equal(
      differing.map(([call, outcome]) => `${call}: ${outcome}, but there ${other.get(call)}`),
      [],
    );
    const texts = [...own].filter(([call]) => call.startsWith('Temporal.Instant#0.toLocaleString'));
    assert.ok(texts.some(([, outcome]) => outcome.includes(zoneName)));
  });

test("a command of 0.13 keeps the host's zone where 0.13 used it, and a query does not", () => {
  const work = (): unknown[] => {
    const instant = Temporal.Instant.fromEpochMilliseconds(MS);
    return [
      instant.toLocaleString('en-GB', { timeStyle: 'short' }),
      Reflect.get(Date.prototype, 'setYear').call(new Date(Date.UTC(2025, 11, 31, 12)), 2000),
    ];
  };
  const zoned = ['01:30', Date.UTC(2000, 11, 31, 12)];
  assert.equal(inHandlers(ELSEWHERE, RULES_13, work), [['14:15', Date.UTC(1999, 11, 31, 12)], zoned]);
  assert.equal(inHandlers(ELSEWHERE, ZONED_TEMPORAL_FROM, work), [zoned, zoned]);
});

test('a host whose zone has no name uses the recorded name, except in a command of 0.13', () => {
  const zones = { host: 'GMT', cluster: 'UTC' };
  const work = (): string[] => [new Date(MS).toTimeString(), new Intl.DateTimeFormat().resolvedOptions().timeZone];
  const zoned = ['00:30:00 GMT+0000 (Coordinated Universal Time)', 'UTC'];
  assert.equal(inHandlers(zones, RULES_13, work), [['00:30:00 GMT+0000 (Greenwich Mean Time)', '+00:00'], zoned]);
  assert.equal(inHandlers(zones, ZONED_TEMPORAL_FROM, work), [zoned, zoned]);
});

test.run();
