/** Mutations of what surrounds a user's machine, of the kv cursor, and of the wait for a snapshot. */
import { type Mutation, m } from './mutation.ts';

const GUARD = 'replica/worker/machine-thread';
const OPTION = 'open/machine-option';
const ORIGIN = 'machine/environment/origin';
const SOURCES = 'machine/environment/determinism';
const BUILD = 'replica/worker/build';
const CURSOR = 'wire/kv/cursor';
const REQUEST = 'coordinator/workers/snapshot-request';
const CALLBACKS = ['integration/machines/deferred-callbacks.test'];
const VALUE = ['integration/machines/machine-value.test'];
const GIVEN = ['integration/testing/given-machine.test'];
const WALKERS = ['property/kv-cursor'];
const WAIT = ['unit/coordinator/workers/snapshot-request'];

export const HOSTING_MUTATIONS: readonly Mutation[] = [
  m(GUARD, '!isEngineFailure(error)', 'true', 'hosting: a failure of the transport is only a warning', CALLBACKS),
  m(GUARD, 'isDeferred !== true', 'isDeferred !== 0', "hosting: a callback's process.exit ends the worker", CALLBACKS),
  m(OPTION, 'file === entry', 'false', "hosting: workers load the program's entry", VALUE),
  m(OPTION, 'other.site !== origin.site', 'false', 'hosting: workers run another machine of the same file', VALUE),
  m(OPTION, 'changed !== undefined', 'false', 'hosting: workers run newer code than was imported', VALUE),
  m(ORIGIN, 'position <= last.position', 'true', 'hosting: a top-level await restarts the count of machines', VALUE),
  m(ORIGIN, ' || isEdited(last.code)', '', 'hosting: an edited module is refused after its reload', VALUE),
  m(ORIGIN, 'frame.isEval()', 'false', "hosting: a module that Vite's server has loaded is refused", VALUE),
  m(ORIGIN, 'definition.isPast = true;', '', "hosting: a module's second evaluation is refused", VALUE),
  m(BUILD, 'clock.wallMs = realWallClock();', ';', "hosting: a test's fake date becomes the calendar", GIVEN),
  m(
    BUILD,
    'borrowed.lendTo(() => create(options))',
    'create(options)',
    'hosting: a test is not warned of a bug',
    GIVEN,
  ),
  m(SOURCES, ' || this.#zone.tz !== tz', '', "hosting: a test's machine follows a change of TZ", GIVEN),
  m('machine/hosting/load', 'code.site !== undefined', 'false', 'hosting: openPort loads another machine', GIVEN),
  m(CURSOR, 'this.#checksLeft-- > 0', 'true', 'cursor: an operation counts as a check', WALKERS),
  m(CURSOR, 'at + align(length, 4)', 'at + length', 'cursor: the padding in a run hides its later commands', WALKERS),
  m(REQUEST, '.every(hasFailed)', '.some(hasFailed)', "snapshots: one replica's failure ends a backup", WAIT),
  m(REQUEST, 'now() + REPEAT_MS', 'now() + Infinity', 'snapshots: a lost request is not repeated', WAIT),
];
