/** Recognizes the values of `Temporal`, and converts them to text and back without any loss. */
import { types } from 'node:util';
import { temporal } from './temporal-classes.ts';

/**
 * A `Temporal.Instant` or a `Temporal.ZonedDateTime`. It is spelled out, so that programs compile without the types of
 * `Temporal`.
 */
export interface TemporalMoment {
  /** The name of the class. */
  readonly [Symbol.toStringTag]: 'Temporal.Instant' | 'Temporal.ZonedDateTime';
  /** The Unix time in milliseconds, rounded down. */
  readonly epochMilliseconds: number;
  /** The Unix time in nanoseconds. */
  readonly epochNanoseconds: bigint;
}

interface Form<Value> {
  write(value: Value): string;
  read(text: string): Value;
}

const PREFIX = 'Temporal.';
const NS_PER_MS = 1_000_000n;
const DURATION_FIELDS = [
  ...['years', 'months', 'weeks', 'days', 'hours', 'minutes', 'seconds'],
  ...['milliseconds', 'microseconds', 'nanoseconds'],
] as (keyof Temporal.Duration)[];

const inIso = (value: { toString(): string }): string => value.toString();
const withCalendar = (value: Temporal.PlainYearMonth | Temporal.PlainMonthDay): string =>
  value.toString({ calendarName: 'always' });

function partsOfDate(text: string): [year: number, month: number, day: number, calendar: string] {
  const [, year, month, day, calendar] = /^([-+]?\d+)-(\d+)-(\d+)\[u-ca=(.+)\]$/.exec(text) ?? [];
  return [Number(year), Number(month), Number(day), calendar];
}

/**
 * Where `toString` and `from` would lose something, these use the constructor's arguments. The text of a duration moves
 * 1,500 ms into its seconds, and that of a zoned time stops parsing if the rules of its zone change.
 */
const FORMS = new Map<string, Form<object>>(
  Object.entries({
    Instant: {
      write: (value: Temporal.Instant) => `${value.epochNanoseconds}`,
      read: (text: string) => new (temporal().Instant)(BigInt(text)),
    },
    ZonedDateTime: {
      write: (value: Temporal.ZonedDateTime) => `${value.epochNanoseconds} ${value.timeZoneId} ${value.calendarId}`,
      read(text: string) {
        const [nanoseconds, zone, calendar] = text.split(' ', 3);
        return new (temporal().ZonedDateTime)(BigInt(nanoseconds), zone, calendar);
      },
    },
    Duration: {
      write: (value: Temporal.Duration) => DURATION_FIELDS.map((field) => value[field]).join(' '),
      read: (text: string) => new (temporal().Duration)(...text.split(' ', DURATION_FIELDS.length).map(Number)),
    },
    PlainDate: { write: inIso, read: (text: string) => temporal().PlainDate.from(text) },
    PlainTime: { write: inIso, read: (text: string) => temporal().PlainTime.from(text) },
    PlainDateTime: { write: inIso, read: (text: string) => temporal().PlainDateTime.from(text) },
    PlainYearMonth: {
      write: withCalendar,
      read(text: string) {
        const [year, month, day, calendar] = partsOfDate(text);
        return new (temporal().PlainYearMonth)(year, month, calendar, day);
      },
    },
    PlainMonthDay: {
      write: withCalendar,
      read(text: string) {
        const [year, month, day, calendar] = partsOfDate(text);
        return new (temporal().PlainMonthDay)(month, day, calendar, year);
      },
    },
  }).map(([name, form]) => [PREFIX + name, form]),
);

/** The tag also identifies the values of another realm, and those of a polyfill. */
const tagOf = (value: unknown): string => (value as TemporalMoment | null | undefined)?.[Symbol.toStringTag] as string;

export const isTemporal = (value: unknown): value is object => FORMS.has(tagOf(value));

/** FORMAT: the name of the class, a space, and the class's own form. Returns undefined for any other value. */
export function writeTemporal(value: object): string | undefined {
  const tag = tagOf(value);
  const form = FORMS.get(tag);
  return form && `${tag.slice(PREFIX.length)} ${form.write(value)}`;
}

/** Throws if `text` is no result of `writeTemporal`. */
export function readTemporal(text: string): object {
  const end = text.indexOf(' ');
  const form = FORMS.get(PREFIX + text.slice(0, end));
  if (form === undefined) throw new RangeError('unknown class of Temporal');
  return form.read(text.slice(end + 1));
}

export function isMoment(value: unknown): value is TemporalMoment {
  const tag = tagOf(value);
  return tag === 'Temporal.Instant' || tag === 'Temporal.ZonedDateTime';
}

/** Returns the Unix time of a moment in milliseconds, rounded down, and the nanoseconds that remain. */
export function splitMoment({ epochNanoseconds }: TemporalMoment): [ms: number, ns: number] {
  const [ms, ns] = [Number(epochNanoseconds / NS_PER_MS), Number(epochNanoseconds % NS_PER_MS)];
  return ns < 0 ? [ms - 1, ns + Number(NS_PER_MS)] : [ms, ns];
}

/** Returns the Unix time of a date or moment, or undefined for any other value. It is rounded up, so nothing is due early. */
export function dueMsOf(value: unknown): number | undefined {
  if (types.isDate(value)) return value.getTime();
  if (!isMoment(value)) return undefined;
  const [ms, ns] = splitMoment(value);
  return ns > 0 ? ms + 1 : ms;
}
