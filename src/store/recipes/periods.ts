/** Divides time into the periods of a scheduled job, by a fixed length or by a cron expression. */

import { show } from '../../api/invalid.ts';
import { SynodError } from '../../base/errors.ts';
import { checkInteger, invalid } from '../check-options.ts';
import { checkDuration } from '../operations.ts';

/**
 * When the periods of a schedule begin.
 * @inline
 */
export type PeriodOptions = FixedPeriods | CronPeriods;

/**
 * Periods of equal length.
 * @inline
 */
interface FixedPeriods {
  /** The length of a period in milliseconds. Periods count from the Unix epoch, a Thursday, at 00:00 UTC. */
  everyMs: number;
  /** Shifts the start of each period, for example by 3 hours for 03:00 UTC. Default: 0. */
  offsetMs?: number;
  /** Cannot be combined with `everyMs`. */
  cron?: undefined;
  /** Applies only to `cron`. */
  timeZone?: undefined;
}

/**
 * Periods that follow the calendar.
 * @inline
 */
interface CronPeriods {
  /**
   * A cron expression such as '0 3 * * *' or '@monthly'. A period starts at each time that it matches. A new job, or one
   * whose `cron` or `timeZone` has changed, waits for the next match.
   */
  cron: string;
  /** The IANA time zone of `cron`, such as 'Europe/Berlin'. Default: 'UTC', so that all processes agree. */
  timeZone?: string;
  /** Cannot be combined with `cron`. */
  everyMs?: undefined;
  /** Applies only to `everyMs`. */
  offsetMs?: undefined;
}

/** Unix times in milliseconds. `end` is the start of the next period. */
export interface Period {
  start: number;
  end: number;
}

export type PeriodOf = (unixMs: number) => Period;

export interface Timetable {
  /** It is stored, and changes with a cron expression or its zone. */
  id: string;
  /** True if a period that began before the timetable came into force is skipped. */
  waits: boolean;
  periodOf: PeriodOf;
}

/** Rejects with ERR_SYNOD_CONFIG if the options are invalid. */
export async function timetableOf(options: PeriodOptions): Promise<Timetable> {
  const { cron, timeZone, everyMs, offsetMs } = options ?? {};
  if ((cron ?? timeZone) !== undefined && (everyMs ?? offsetMs) !== undefined)
    throw new SynodError('ERR_SYNOD_CONFIG', 'Pass either everyMs and offsetMs, or cron and timeZone.');
  if (cron === undefined) return { id: 'everyMs', waits: false, periodOf: fixedPeriods(options as FixedPeriods) };
  const zone = timeZone === undefined ? 'UTC' : timeZone;
  const periodOf = await cronPeriods(cron, zone);
  return { id: `${zone} ${cron}`, waits: true, periodOf };
}

async function cronPeriods(cron: string, timeZone: string): Promise<PeriodOf> {
  // The parser is loaded only here, so that it costs nothing to the users of other recipes.
  const { Cron } = await import('croner');
  try {
    new Intl.DateTimeFormat('en', { timeZone });
  } catch {
    throw invalid('timeZone', "an IANA time zone such as 'Europe/Berlin'", timeZone);
  }
  try {
    const times = new Cron(cron, { timezone: timeZone });
    const periodOf: PeriodOf = (unixMs) => ({
      // `previousRuns` finds the matches before its argument, which is the next whole second.
      start: times.previousRuns(1, new Date(1000 * Math.floor(unixMs / 1000 + 1)))[0]?.getTime(),
      end: times.nextRun(new Date(unixMs))?.getTime() ?? Number.POSITIVE_INFINITY,
    });
    const { start, end } = periodOf(Date.now());
    if (typeof cron === 'string' && start !== undefined && Number.isFinite(end)) return periodOf;
  } catch (error) {
    const reason = (error as Error).message.replace(/^Cron\w+: |\.$/g, '');
    throw new SynodError('ERR_SYNOD_CONFIG', `Invalid cron ${show(cron)}: ${reason}.`, { cause: error });
  }
  throw invalid('cron', "a cron expression that recurs, such as '0 3 * * *'", cron);
}

function fixedPeriods(options: FixedPeriods): PeriodOf {
  const everyMs = checkDuration('everyMs', checkInteger('everyMs', options?.everyMs, 1));
  const { offsetMs = 0 } = options;
  if (!Number.isSafeInteger(offsetMs)) throw invalid('offsetMs', 'an integer', offsetMs);
  return (unixMs) => {
    const start = Math.floor((unixMs - offsetMs) / everyMs) * everyMs + offsetMs;
    return { start, end: start + everyMs };
  };
}
