/** Mutations of what surrounds a user's machine, of the kv cursor, and of the wait for a snapshot. */
import { type Mutation, m } from './mutation.ts';

const GUARD = 'replica/worker/machine-thread';
const OPTION = 'open/machine-option';
const CURSOR = 'machine/kv/protocol/cursor';
const REQUEST = 'coordinator/workers/snapshot-request';
const CALLBACKS = ['integration/machines/deferred-callbacks.test'];
const VALUE = ['integration/machines/machine-value.test'];
const WALKERS = ['property/kv-cursor'];
const WAIT = ['unit/coordinator/workers/snapshot-request'];

export const HOSTING_MUTATIONS: readonly Mutation[] = [
  m(GUARD, '!isEngineFailure(error)', 'true', 'hosting: a failure of the transport is only a warning', CALLBACKS),
  m(GUARD, 'isDeferred !== true', 'isDeferred !== 0', "hosting: a callback's process.exit ends the worker", CALLBACKS),
  m(OPTION, 'file === entry', 'false', "hosting: workers load the program's entry", VALUE),
  m(OPTION, 'other.script === origin.script', 'false', 'hosting: workers run another machine of the same file', VALUE),
  m(CURSOR, 'this.#checksLeft-- > 0', 'true', 'cursor: an operation counts as a check', WALKERS),
  m(CURSOR, 'at + align(length, 4)', 'at + length', 'cursor: the padding in a run hides its later commands', WALKERS),
  m(REQUEST, '.every(hasFailed)', '.some(hasFailed)', "snapshots: one replica's failure ends a backup", WAIT),
  m(REQUEST, 'now() + REPEAT_MS', 'now() + Infinity', 'snapshots: a lost request is not repeated', WAIT),
];
