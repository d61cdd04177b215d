/** Gives Temporal's plain dates and times the text by which an index sorts them. */

/** A `Temporal.PlainDate`, `PlainDateTime`, `PlainTime`, `PlainYearMonth` or `PlainMonthDay`. */
export interface PlainTemporal {
  /** The name of the class. */
  readonly [Symbol.toStringTag]: `Temporal.Plain${'Date' | 'DateTime' | 'Time' | 'YearMonth' | 'MonthDay'}`;
}

const TAGS: ReadonlySet<unknown> = new Set(
  ['Date', 'DateTime', 'Time', 'YearMonth', 'MonthDay'].map((name) => `Temporal.Plain${name}`),
);
const YEAR_MAX = 999_999;

/** The tag also identifies the values of another realm, and those of a polyfill. */
export const isPlainTemporal = (value: unknown): value is PlainTemporal =>
  TAGS.has((value as PlainTemporal | null | undefined)?.[Symbol.toStringTag]);

/**
 * Returns the ISO text without the calendar. A year outside 0 to 9999 has a sign and six digits there, which would sort
 * wrongly. A negative one therefore counts down, and a colon, which follows all digits, replaces the plus.
 */
export const sortedTextOf = (value: PlainTemporal): string =>
  String(value)
    .replace(/\[.*/, '')
    .replace(/^([-+])(\d{6})/, (_, sign: string, year: string) =>
      sign === '+' ? `:${year}` : `-${YEAR_MAX - Number(year)}`,
    );
