/** Mistakes in the comparison of clocks, in scheduled jobs, in local times and in the warnings about slow handlers. */
import { type Mutation, m } from './mutation.ts';

const COMPARISON = 'coordinator/clock-comparison';
const MEASURES = ['unit/coordinator/clock-comparison'];
const TIMETABLES = 'store/recipes/timetables';
const JOBS = ['unit/store/recipes/timetables'];
const ZONES = ['unit/machine/environment/local-times'];
const SLOW = ['unit/machine/environment/slow-calls'];

export const CLOCK_MUTATIONS: readonly Mutation[] = [
  m(COMPARISON, 'roundTripMs <= ROUND_TRIP_MS_MAX', 'true', 'clocks: a delayed answer counts', MEASURES),
  m(COMPARISON, 'ageMs > AGE_MS_MAX', 'false', 'clocks: a measurement never ages', MEASURES),
  m(COMPARISON, '> STEP_MS', '< 0', "clocks: a measurement outlives a step of the node's clock", MEASURES),
  m(
    'server/monitor/clock-health',
    '.length > sorted.length',
    '.length >= sorted.length',
    'clocks: one of two is blamed',
    ['unit/server/monitor/clock-health'],
  ),
  m('store/recipes/schedule', 'period.start < since', 'false', 'cron: a new job runs at once', JOBS),
  m(TIMETABLES, 'periodOf(last).start === last', 'false', 'cron: a job of 0.13 loses its delayed run', JOBS),
  m(TIMETABLES, 'isNew ? []', 'false ? []', 'cron: a job that is moved back runs at once', JOBS),
  m(TIMETABLES, 'isNew ? []', 'true ? []', 'cron: two deployments erase each other', JOBS),
  m(TIMETABLES, ', Date.now());', ');', 'cron: a corrected clock skips matches', JOBS),
  m(TIMETABLES, '< ABANDONED_MS', '< Infinity', 'cron: an ended expression stays in force', JOBS),
  m(
    'machine/environment/time-zone',
    'isComplete() ? zoned(args) : args',
    'args',
    "zone: Temporal uses the host's",
    ZONES,
  ),
  m(
    'machine/environment/determinism',
    '|| sources.isZoned',
    '|| true',
    'zone: a command of 0.13 changes its result',
    ZONES,
  ),
  m('machine/environment/slow-calls', 'cpuMs > SLOW_CALL_MS', 'true', 'slow: a handler is blamed for a pause', SLOW),
  m(
    'replica/apply/time-slice',
    'CPU_READING_MS = 10',
    'CPU_READING_MS = 0',
    'slow: each call reads the CPU time',
    SLOW,
  ),
];
