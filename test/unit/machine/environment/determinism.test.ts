/** The environment of `apply`: which globals are replaced for how long, and the time zone of a thread. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { deterministicSources, installEnvironment } from '../../../../src/machine/environment/determinism.ts';

const test = suite('machine/environment/determinism');
const globalsNow = () => [Date, Date.now, Date.parse, Date.prototype.constructor, Date.prototype.getHours, Math.random];

test("an application's thread has replaced globals only while a command is applied", () => {
  const before = globalsNow();
  const sources = deterministicSources();
  assert.equal(globalsNow(), before);
  Object.assign(sources, { nowMs: 5, random: () => 0.25 });
  const seen = [Date.now(), new Date().getUTCMilliseconds(), Math.random(), new Date().constructor === Date];
  Object.assign(sources, { nowMs: 0, random: undefined });
  assert.equal(seen, [5, 5, 0.25, true]);
  assert.equal(globalsNow(), before);
});

test('references that a library takes in a thread of Synod follow the command', () => {
  const before = globalsNow();
  const uninstall = installEnvironment('Pacific/Chatham');
  try {
    const [{ random }, { now }, Captured] = [Math, Date, Date];
    class Stamp extends Captured {}
    assert.ok(now() > 1e12);
    Object.assign(deterministicSources(), { nowMs: 5, random: () => 0.25 });
    assert.equal([random(), now(), new Captured().getTime(), new Stamp().getTime()], [0.25, 5, 5, 5]);
    assert.instance(new Stamp(), Stamp);
  } finally {
    uninstall();
  }
  assert.equal(globalsNow(), before);
});

// Node.js can be built without `Temporal`.
('Temporal' in globalThis ? test : test.skip)("Temporal.Now follows the command's clock and the machine's zone", () => {
  const { instant } = Temporal.Now;
  const uninstall = installEnvironment('Pacific/Chatham');
  try {
    const { Now } = Temporal;
    assert.ok(Now.instant().epochMilliseconds > 1e12);
    Object.assign(deterministicSources(), { nowMs: Date.UTC(2001, 5, 1, 12), random: () => 0.25 });
    const seen = [
      Now.instant(),
      Now.zonedDateTimeISO(),
      Now.plainDateTimeISO('UTC'),
      Now.plainDateISO(),
      Now.plainTimeISO(),
    ];
    assert.equal(seen.map(String), [
      '2001-06-01T12:00:00Z',
      '2001-06-02T00:45:00+12:45[Pacific/Chatham]',
      '2001-06-01T12:00:00',
      '2001-06-02',
      '00:45:00',
    ]);
  } finally {
    uninstall();
  }
  assert.is(Temporal.Now.instant, instant);
});

function inProcessZone<Result>(zone: string, work: () => Result): Result {
  const before = process.env['TZ'];
  process.env['TZ'] = zone;
  try {
    return work();
  } finally {
    if (before === undefined) delete process.env['TZ'];
    else process.env['TZ'] = before;
  }
}

/** Uses local times in every way, on days on which one of the tested zones changes its offset. */
function localResults(): unknown[] {
  const days = ['2024-03-10', '2024-03-31', '2024-04-06', '2024-10-05', '2024-10-27', '2024-11-03', '2023-12-31'];
  const results: unknown[] = [
    new Date(Number.NaN).getHours(),
    String(new Date(Number.NaN)),
    new Date(Number.NaN).setFullYear(2020),
  ];
  class Frozen extends Date {
    override getTime = () => 0;
  }
  const local = '2024-01-05 10:00';
  const convertible = [Object(local), [local], { valueOf: () => 5 }, new Date(7), 'Jan 5 2024 (foo UTC)'];
  const Format = new Intl.DateTimeFormat().constructor as typeof Intl.DateTimeFormat;
  results.push(
    convertible.map((value) => new Date(value).getTime()),
    [
      new Frozen(local).getHours(),
      new Frozen(local).setHours(3),
      new Format('en-GB', { timeStyle: 'short' }).format(0),
    ],
    new Date(0).toLocaleString('en-GB', Object.create({ hour: 'numeric' })),
  );
  for (const day of days) {
    const [year, month, date] = day.split('-').map(Number);
    for (const hour of [0, 1, 2, 6, 7, 15, 23]) {
      const time = `${String(hour).padStart(2, '0')}:15:00`;
      const at = new Date(`${day}T${time}.500Z`);
      const texts = [day, `${day}T${time}`, `${day} ${time}`, `${day}T${time}+05:30`, `May ${date}, ${year}`, `${at}`];
      results.push(
        [
          at.getFullYear(),
          at.getMonth(),
          at.getDate(),
          at.getDay(),
          at.getHours(),
          at.getMinutes(),
          at.getTimezoneOffset(),
        ],
        [`${at}`, at.toDateString(), at.toTimeString(), new Date(year, month - 1, date, hour, 15).getTime()],
        [
          new Date(at).setHours(2, 30),
          new Date(at).setDate(date + 1),
          new Date(at).setMonth(1),
          new Date(at).setMinutes(-30),
        ],
        texts.map((text) => [text, Date.parse(text), new Date(text).getTime()]),
      );
    }
    const at = new Date(day);
    results.push(at.toLocaleString('en-GB'), at.toLocaleTimeString('en-GB', { timeZone: 'Asia/Dubai' }));
    results.push(new Intl.DateTimeFormat('en-GB', { timeStyle: 'short' }).format(at));
  }
  return results;
}

for (const zone of ['UTC', 'Europe/Berlin', 'America/New_York', 'Australia/Lord_Howe'])
  test(`a thread in ${zone} gives the local times of a process in that zone`, () => {
    const emulated = inProcessZone('Asia/Tokyo', () => {
      const uninstall = installEnvironment(zone);
      try {
        return localResults();
      } finally {
        uninstall();
      }
    });
    assert.equal(emulated, inProcessZone(zone, localResults));
  });

test('a recorded offset is emulated with the sign that TZ gave it', () => {
  const leave = installEnvironment('GMT+03:00');
  const hour = new Date(0).getHours();
  leave();
  assert.is(hour, 21);
});

test.run();
