/** Mutations of time slices and windows that whole simulated nodes must notice. */
import { type Mutation, m } from './mutation.ts';

const LOAD = ['sim/nodes/load/overload.test'];
const PAUSES = ['sim/nodes/load/paused-slots.test'];
const WINDOW = 'replica/requests/lane-window';

export const OVERLOAD_SIM_MUTATIONS: readonly Mutation[] = [
  m('replica/apply/time-slice', 'ms[MARK] >= ms[END]', 'false', 'costly commands silence a simulated leader', LOAD),
  m(
    'replica/requests/read-queue',
    'slice?.isOver === true',
    'false',
    'costly queries silence a simulated leader',
    LOAD,
  ),
  m('machine/hosted-machine', 'call.takesSteps !== true', 'true', 'costly timers silence a simulated leader', LOAD),
  m(
    'replica/worker/scheduler',
    'this.#firstToExecute = group.groupId + 1;',
    ';',
    'a simulated shard never gets its turn',
    LOAD,
  ),
  m('replica/worker/group-runner', ' && !isBehind', '', 'a slow simulated leader falls ever further behind', LOAD),
  m(WINDOW, '(calls - inFlight) | 0', '1 << 20', 'a simulated node takes all calls into its log', LOAD),
  m(WINDOW, 'FIRST_CALLS = 256', 'FIRST_CALLS = 32', 'a first simulated burst takes several round trips', LOAD),
  m(WINDOW, 'this.#targetMs() / ms', 'LOG_QUEUE_MS / ms', 'a slow simulated disk shrinks the windows', LOAD),
  m('coordinator/calls/dispatcher', 'bypasses ?', 'false ?', 'simulated messages wait behind calls', [
    'sim/nodes/load/below-capacity',
  ]),
  m(
    'coordinator/calls/lane-load',
    'LATENCIES_LEFT_MIN = 2',
    'LATENCIES_LEFT_MIN = 0',
    'simulated calls enter at their deadline',
    LOAD,
  ),
  m('api/calls', 'URGENT in options', 'false', "a simulated lock is lost behind its holder's burst", LOAD),
  m('coordinator/relay', '1000 * PARCELS_MS', '1e9', 'simulated messages hold up all calls', LOAD),
  m(
    'replica/apply/applier',
    "this.term = termOfImage(value);\n        this.phase = 'complete';",
    "this.term = termOfImage(value); this.phase = this.#batch.count > 0 ? 'paused' : 'complete';",
    'a simulated restore continues the paused slot',
    PAUSES,
  ),
  m('replica/apply/applier', 'this.digest = this.#reached[0] | 0;', '', 'a simulated pause changes the digest', [
    'sim/paused-slots.test',
  ]),
];
