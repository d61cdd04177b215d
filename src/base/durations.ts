/** Recognizes a point in time that was passed where a duration belongs. */

/** As a duration, this is 31 years. As a Unix time, it is in 2001. */
const UNIX_MS_MIN = 1e12;
/** About ten years. A duration further from the current Unix time, such as a century, is taken to be meant. */
const NEAR_MS = 3e11;

export const looksLikeUnixTime = (ms: number): boolean => ms > UNIX_MS_MIN && Math.abs(ms - Date.now()) < NEAR_MS;

/** Describes a value for which `looksLikeUnixTime` is true. */
export const describeUnixTime = (what: string, ms: number): string =>
  `${what} is ${ms}, which looks like a Unix time but is taken as a duration of ${Math.round(ms / 31_557_600_000)} years.`;
