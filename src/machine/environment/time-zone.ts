/**
 * Gives one thread another time zone than its process. Node.js has one zone per process, so the methods of `Date`,
 * `Temporal` and `Intl.DateTimeFormat` that use it are replaced. A "wall" time is a local time counted as if it were UTC.
 */
import { temporal } from '../../api/temporal-classes.ts';

const DAY_MS = 86_400_000;
const TIME_MS_MAX = 8.64e15;
const FIELDS = ['FullYear', 'Month', 'Date', 'Hours', 'Minutes', 'Seconds', 'Milliseconds'];
const OFFSET = /GMT(?:([+-])(\d+):(\d+)(?::(\d+))?)?$/;
/** ISO dates without a time are UTC. */
const ISO_DATE = /^([+-]\d\d)?\d{4}(-\d\d){0,2}$/;
const HAS_ZONE = /(\d|\s)(Z|UTC?|GMT|[ECMP][SD]T)\b|:\d\d(\.\d+)?\s*([AP]M\s*)?[+-]\d/i;
/** V8 formats even the plain types by way of the local zone, so a time that the zone skips is moved. */
const LOCAL_TEMPORAL = [
  'Instant',
  'PlainDateTime',
  'PlainDate',
  'PlainTime',
  'PlainYearMonth',
  'PlainMonthDay',
] as const;

/** Fake timers replace the global `Date` by a function or subclass that creates real dates. */
export function unfakedDate(): DateConstructor {
  let prototype = Object.getPrototypeOf(new Date(0));
  while (!Object.hasOwn(prototype, 'getUTCDay')) prototype = Object.getPrototypeOf(prototype);
  return prototype.constructor;
}

/** A subclass of `Date` may override these, which the built-in methods ignore. */
const { getTime, setTime } = unfakedDate().prototype;
const COMMENT = /\([^()]*\)/g;

type Method = (this: Date, ...args: unknown[]) => unknown;
/** Replaces a property, in a way that the caller can undo. */
export type Replace = (target: object, name: string, value: unknown) => void;

/** What `Intl` reports for a zone that is only an offset. Its sign is the opposite of the one that `Date` uses. */
const NOT_A_NAME = /^(Etc\/Unknown$|(GMT)?[+-]\d\d:)/;
/** Zones without daylight saving time for the offsets, in minutes, that `Etc/GMT` lacks. */
const ODD_OFFSETS: Readonly<Record<number, string>> = {
  210: 'Asia/Tehran',
  270: 'Asia/Kabul',
  330: 'Asia/Calcutta',
  345: 'Asia/Katmandu',
  390: 'Asia/Rangoon',
  570: 'Australia/Darwin',
};

/**
 * Adds the zone that is emulated at present to the arguments of a format. A library such as the polyfill of `Temporal` keeps
 * the `Intl.DateTimeFormat` that it finds when it loads, so that replacement must not keep its own zone.
 */
const present = { zoned: (args: unknown[]): unknown[] => args };

const reportedZone = (): string | undefined => new Intl.DateTimeFormat().resolvedOptions().timeZone;

/** True if `Intl` names a zone that the process does not use. With `TZ=JST` it names Tokyo, but local times are UTC. */
function isZoneMisnamed(): boolean {
  const timeZone = reportedZone();
  if (timeZone === undefined || NOT_A_NAME.test(timeZone)) return false;
  const date = new Date(1.7e12);
  return date.toLocaleString('en-US', { timeZone }) !== date.toLocaleString('en-US', { timeZone: undefined });
}

/**
 * The IANA name of the process's time zone. If `TZ` is not a name, such as `:/etc/localtime` or `JST-9`, Node.js uses a
 * fixed offset, and the result is a zone with that offset, or UTC if there is none.
 */
export function processTimeZone(): string {
  const zone = reportedZone();
  if (zone !== undefined && !NOT_A_NAME.test(zone) && !isZoneMisnamed()) return zone;
  return zoneOfOffset(-new Date().getTimezoneOffset());
}

function zoneOfOffset(minutes: number): string {
  const hours = minutes / 60;
  if (hours === 0 || !Number.isInteger(hours) || hours < -12 || hours > 14) return ODD_OFFSETS[minutes] ?? 'UTC';
  return `Etc/GMT${hours < 0 ? '+' : '-'}${Math.abs(hours)}`;
}

/** Returns the emulation of the recorded zone, or undefined if the process has that zone, also by name. */
export function emulationOf(recorded: string | undefined): TimeZone | undefined {
  if (recorded === undefined) return undefined;
  if (recorded === reportedZone()) return isZoneMisnamed() ? new TimeZone(recorded, true) : undefined;
  const isWholeHours = new Date().getTimezoneOffset() % 60 === 0;
  return new TimeZone(recorded, !isWholeHours || recorded !== processTimeZone());
}

export class TimeZone {
  readonly name: string;
  /** False if the process's dates have the right offset, as under `TZ=JST-9`. Only texts and `Temporal` then differ. */
  readonly shiftsDates: boolean;
  readonly #offsets: Intl.DateTimeFormat;
  readonly #names: Intl.DateTimeFormat;
  readonly #Date = unfakedDate();
  readonly #parse = this.#Date.parse;

  constructor(recorded: string, shiftsDates: boolean) {
    // A directory or backup may have recorded what `Intl` reported for a bare offset.
    const [, sign, hours, minutes] = /^(?:GMT)?([+-])(\d\d):(\d\d)$/.exec(recorded) ?? [];
    const offset = (sign === '+' ? -1 : 1) * (60 * Number(hours) + Number(minutes));
    const timeZone = sign === undefined ? recorded : zoneOfOffset(offset);
    this.name = timeZone;
    this.shiftsDates = shiftsDates;
    this.#offsets = new Intl.DateTimeFormat('en-US', { timeZone, timeZoneName: 'longOffset' });
    this.#names = new Intl.DateTimeFormat(undefined, { timeZone, timeZoneName: 'long' });
  }

  /** The wall time minus the Unix time at the moment `ms`. */
  #offsetAt(ms: number): number {
    if (Number.isNaN(ms)) return ms;
    const text = this.#offsets.format(Math.max(-TIME_MS_MAX, Math.min(TIME_MS_MAX, ms)));
    const [, sign, hours = 0, minutes = 0, seconds = 0] = OFFSET.exec(text) as RegExpExecArray;
    return (sign === '-' ? -1000 : 1000) * (3600 * Number(hours) + 60 * Number(minutes) + Number(seconds));
  }

  #wall(date: Date): Date {
    return new this.#Date(getTime.call(date) + this.#offsetAt(getTime.call(date)));
  }

  /** As in ECMAScript, a wall time that is repeated or skipped has the offset from before that transition. */
  fromWall(wallMs: number): number {
    const [before, after] = [this.#offsetAt(wallMs - DAY_MS), this.#offsetAt(wallMs + DAY_MS)];
    const isAfter = this.#offsetAt(wallMs - before) !== before && this.#offsetAt(wallMs - after) === after;
    return wallMs - (isAfter ? after : before);
  }

  readonly parse = (value: unknown): number => {
    const text = String(value);
    const ms = this.#parse(text);
    if (Number.isNaN(ms) || ISO_DATE.test(text) || HAS_ZONE.test(text.replace(COMMENT, ''))) return ms;
    return this.fromWall(this.#parse(/\dT\d/i.test(text) ? `${text}Z` : `${text} UTC`));
  };

  #dateText(date: Date): string {
    const [weekday, day, month, year] = this.#wall(date).toUTCString().split(/,? /);
    return `${weekday} ${month} ${day} ${year}`;
  }

  #timeText(date: Date): string {
    const minutes = Math.trunc(this.#offsetAt(getTime.call(date)) / 60_000);
    const offset = String(100 * Math.trunc(Math.abs(minutes) / 60) + (Math.abs(minutes) % 60)).padStart(4, '0');
    const name = this.#names.formatToParts(date).find(({ type }) => type === 'timeZoneName')?.value;
    return `${this.#wall(date).toUTCString().slice(-12, -4)} GMT${minutes < 0 ? '-' : '+'}${offset} (${name})`;
  }

  /**
   * Replaces every method that uses the local zone, except for the constructor of `Date`, `Date.parse` and `Temporal.Now`.
   * While `isComplete` returns false, the methods that 0.13 has missed use the host's zone.
   */
  install(replace: Replace, isComplete: () => boolean): void {
    if (this.shiftsDates) this.#installFields(replace, isComplete);
    this.#installTexts(replace, isComplete);
  }

  #installFields(replace: Replace, isComplete: () => boolean): void {
    const methods = this.#Date.prototype as unknown as Record<string, Method>;
    const define = (name: string, body: (date: Date, args: unknown[]) => unknown): void =>
      replace(methods, name, function (this: Date, ...args: unknown[]) {
        return body(this, args);
      });
    for (const field of [...FIELDS, 'Day'])
      define(`get${field}`, (date) => methods[`getUTC${field}`].call(this.#wall(date)));
    for (const field of FIELDS) {
      define(`set${field}`, (date, args) =>
        setTime.call(date, this.fromWall(methods[`setUTC${field}`].apply(this.#wall(date), args) as number)),
      );
    }
    define('getYear', (date) => this.#wall(date).getUTCFullYear() - 1900);
    const { setYear } = methods;
    define('setYear', (date, args) => {
      if (!isComplete()) return setYear.apply(date, args);
      const year = Math.trunc(Number(args[0]));
      return methods['setFullYear'].call(date, year >= 0 && year <= 99 ? 1900 + year : year);
    });
    define('getTimezoneOffset', (date) => Math.trunc(-this.#offsetAt(getTime.call(date)) / 60_000) + 0);
  }

  #installTexts(replace: Replace, isComplete: () => boolean): void {
    const isEmulated = (): boolean => this.shiftsDates || isComplete();
    const wrap = (target: object, name: string, body: (self: Date, args: unknown[], own: Method) => unknown): void => {
      const own: Method = Reflect.get(target, name);
      replace(target, name, function (this: Date, ...args: unknown[]) {
        return body(this, args, own);
      });
    };
    const defineText = (name: string, text: (date: Date) => string): void =>
      wrap(this.#Date.prototype, name, (date, _args, own) =>
        Number.isNaN(getTime.call(date)) || !isEmulated() ? own.call(date) : text(date),
      );
    defineText('toDateString', (date) => this.#dateText(date));
    defineText('toTimeString', (date) => this.#timeText(date));
    defineText('toString', (date) => `${this.#dateText(date)} ${this.#timeText(date)}`);
    const zoned = (args: unknown[]): unknown[] => {
      const given = args[1] as Intl.DateTimeFormatOptions | null | undefined;
      // A null throws, and must do so on every host.
      if (!isEmulated() || ((given === null || given?.timeZone === null) && isComplete())) return args;
      // V8 also reads inherited options, and the polyfill only enumerable own ones.
      return [args[0], { __proto__: Object(given), ...given, timeZone: given?.timeZone ?? this.name }];
    };
    for (const name of ['toLocaleString', 'toLocaleDateString', 'toLocaleTimeString'])
      wrap(this.#Date.prototype, name, (date, args, own) => own.apply(date, zoned(args)));
    replace(present, 'zoned', zoned);
    const format = new Proxy(Intl.DateTimeFormat, {
      construct: (target, args, newTarget) => Reflect.construct(target, present.zoned(args), newTarget),
      apply: (target, _this, args) => Reflect.construct(target, present.zoned(args)),
    });
    replace(Intl.DateTimeFormat.prototype, 'constructor', format);
    replace(Intl, 'DateTimeFormat', format);
    // This comes last, so that a polyfill that loads now finds the replaced format.
    for (const prototype of LOCAL_TEMPORAL.flatMap((name) => temporal()[name]?.prototype ?? []))
      wrap(prototype, 'toLocaleString', (time, args, own) => own.apply(time, isComplete() ? zoned(args) : args));
  }
}
