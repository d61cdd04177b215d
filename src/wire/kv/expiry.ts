/**
 * The expiry field of a stored key. One number has four forms, in memory, in images and in the result of `inspect`:
 *
 *   CALENDAR_BASE + 1 … -2^52   -LEASE_ID_MAX … -2   0       1 …
 *   a date                      a lease              never   the end of a TTL, in log time
 *
 * The TTL_MS of a command has the same forms, except that a positive number is a duration, and -1 keeps the expiry.
 *
 * Log time. Leaders put it into each batch. It never goes back, stops while a shard has no leader, and means
 * nothing in another shard. Resharding therefore shifts it (resharding/build/time-shift).
 *
 * The calendar. A store keeps the wall-clock time minus the log time as its `calendarOffset`, which leaders log too. A date
 * has passed once the log time plus that offset reaches it, so no replica reads its own clock.
 *
 * Downtime. If the offset rises after an outage, dates come closer by themselves. The TTLs of ordinary keys, timers, delayed
 * jobs and rate limits are shortened by that time (machine/kv/downtime). Leases, locks and ids keep their log time. In
 * memory, the TTL of an ordinary key includes the store's `downMs`, which `KvHashTable.expiry` takes off again.
 *
 * Held entries. A value or a timer that ends while an earlier timer is due stays stored until that one has fired. It gets
 * the date at which it has ended (machine/kv/timer-order), so a date in the past need not be one that a caller gave.
 *
 * A hot path compares the number itself, because V8 boxes a date or a lease that is passed to a call which is not inlined.
 */

export const LEASE_ID_MAX = 2 ** 52 - 1;
export const CALENDAR_BASE = -(2 ** 53);
const DATE_MS_MAX = 2 ** 52;

export const NO_EXPIRY = 0;
/** The lowest field that is no date. */
export const LOWEST_LEASE = -LEASE_ID_MAX;

export const endsByTtl = (expiry: number): boolean => expiry > 0;
export const endsWithLease = (expiry: number): boolean => expiry < 0 && expiry >= LOWEST_LEASE;
export const endsAtDate = (expiry: number): boolean => expiry < LOWEST_LEASE;

/** Returns the field of a key that is removed when the lease `id` ends. */
export const leased = (id: number): number => -id;
export const leaseOf = (expiry: number): number => -expiry;

/** Returns the field of a key that ends at a Unix time in ms. It is limited to the dates that a field can hold. */
export const calendar = (unixMs: number): number => CALENDAR_BASE + Math.min(Math.max(unixMs, 1), DATE_MS_MAX);
export const dateOf = (expiry: number): number => expiry - CALENDAR_BASE;

/** Returns the Unix time in ms at which a key with a TTL or a date ends. */
export const endDateOf = (expiry: number, calendarOffset: number): number =>
  endsByTtl(expiry) ? expiry + calendarOffset : dateOf(expiry);
