/**
 * Records since when each timetable of a scheduled job is in force. A period that began earlier was not missed, so a new
 * or moved job waits, while a run that an outage has delayed is made up.
 *
 * Two deployments may run side by side, so the record is a list. A process that finds its timetable missing at its start
 * replaces the list. The running processes remember their own entries and put them back, and drop those that nobody
 * renews. A timetable that returns later thus counts as new.
 */
import type { CallOptions } from '../../api/options.ts';
import type { Store } from '../types.ts';
import type { Timetable } from './periods.ts';

/** The key of the list. Data of 0.13 lacks it. */
const KEY = 'timetables';
/** Each process renews its entry at least once a minute, unless it is the only one. */
const ABANDONED_MS = 180_000;

/** The times are Unix times in milliseconds. */
export interface TimetableEntry {
  id: string;
  since: number;
  renewed: number;
}

export class TimetableRecord {
  readonly #store: Store<{ [key: string]: TimetableEntry[] }>;
  readonly #timetable: Timetable;
  readonly #startedAt = Date.now();
  /** Undefined until the record has had this process's entry. */
  #since: number | undefined;

  constructor(store: Store<{ [key: string]: TimetableEntry[] }>, timetable: Timetable) {
    this.#store = store;
    this.#timetable = timetable;
  }

  /** Keeps this timetable in the record, and returns since when it is in force. `readLast` reads the last completed period. */
  async renew(readLast: () => Promise<number | undefined>, options: CallOptions | undefined): Promise<number> {
    const { id, periodOf } = this.#timetable;
    const entries = (await this.#store.get(KEY, options))?.value;
    const own = entries?.find((entry) => entry.id === id);
    // The record may come from a clock that is ahead, and this process's own may have been set back since.
    let since = Math.min(this.#since ?? this.#startedAt, own?.since ?? Number.POSITIVE_INFINITY, Date.now());
    if (entries === undefined) {
      // 0.13 has recorded only the last period. If that is one of this timetable, the job is taken to be unchanged.
      const last = await readLast();
      if (last !== undefined && periodOf(last).start === last) since = Math.min(since, last);
    }
    if (entries?.length !== 1 || own?.since !== since)
      await this.#store.update(KEY, (present = []) => this.#withOwnEntry(present, since), options);
    this.#since = since;
    return since;
  }

  #withOwnEntry(entries: readonly TimetableEntry[], since: number): TimetableEntry[] {
    const { id } = this.#timetable;
    const now = Date.now();
    const own = entries.find((entry) => entry.id === id);
    const isNew = own === undefined && this.#since === undefined;
    // After an outage, the others need time to return.
    const isAlive = ({ renewed }: TimetableEntry): boolean => now - Math.max(renewed, this.#startedAt) < ABANDONED_MS;
    const others = isNew ? [] : entries.filter((entry) => entry !== own && isAlive(entry));
    return [...others, { id, since: Math.min(since, own?.since ?? since), renewed: now }];
  }
}
