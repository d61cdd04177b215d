/**
 * Creates a shard's plain state. If `init` returns an object of its module, as in `init: () => initialState`, all shards
 * of a worker would change that one object, and their replicas would diverge. Each shard then gets a copy.
 * An `init` that would give each replica another state is refused.
 */
import { types } from 'node:util';
import { json } from '../../api/codecs/codecs.ts';
import { isTemporal } from '../../api/temporal.ts';
import { LATEST_LEVEL } from '../../base/rules.ts';
import { finishSteps } from '../../base/steps.ts';
import type { CallContext } from '../definition/call-context.ts';
import type { AnyDefinition } from '../definition/machine-definition.ts';
import { SEE_SAFE_CODE } from '../environment/mistakes.ts';
import { fingerprintState } from './state-fingerprint.ts';
import { decodeState, encodeState } from './state-image.ts';

/** Whether a definition's results of `init` share an object, by version. It spares further shards the second call. */
const sharing = new WeakMap<AnyDefinition, Map<number, boolean>>();

/** About 400 days. It changes each field of a date. */
const CLOCK_SHIFT_MS = 34_563_661_001;

export function initialState(definition: AnyDefinition, context: CallContext, version: number): unknown {
  const init = (): unknown => definition.init(context.ofNewState(version));
  const state = init();
  const known = sharing.get(definition) ?? new Map<number, boolean>();
  const again = (): unknown => (version === 0 ? checkedRepetition(init, state, definition, context) : init());
  const isShared = known.get(version) ?? sharesMutableObject(state, again());
  sharing.set(definition, known.set(version, isShared));
  if (!isShared) return state;
  const copy = exactCopy(state, definition);
  const effect = copy === undefined ? 'If a command changes it, replicas diverge' : 'Each shard gets a copy of it';
  context.warnOnce(
    'init',
    () =>
      `init returned an object that all its results share, such as a constant of the module. ${effect}. ` +
      `Create the object inside init, or freeze it if it never changes. ${SEE_SAFE_CODE}`,
  );
  return copy ?? state;
}

/**
 * Calls `init` again as a handler, so that `crypto` throws, and with another time and other random numbers. Only a machine
 * with a version may use those, because its first switch creates the state anew from the leader's.
 */
function checkedRepetition(
  init: () => unknown,
  state: unknown,
  { version = 0 }: AnyDefinition,
  context: CallContext,
): unknown {
  const initAt = (calendarMs: number): unknown => context.during({ slot: 0, calendarMs, rules: LATEST_LEVEL }, init);
  const other = initAt(Date.now() + CLOCK_SHIFT_MS);
  const hashOf = (value: unknown): unknown => finishSteps(fingerprintState(value)).hash;
  if (version > 0 || hashOf(state) === hashOf(other)) return other;
  // On a test's thread, the first call may have seen other globals than a handler does.
  if (hashOf(initAt(Date.now())) === hashOf(other)) return other;
  throw new Error(
    'init returns another state at each call, so each replica and each replay would begin with its own. Take times, ' +
      `random numbers and ids from a command. ${SEE_SAFE_CODE}`,
  );
}

/** Returns the state as a restart would restore it from a snapshot, or undefined if that would lose something. */
function exactCopy(state: unknown, { codec = json }: AnyDefinition): unknown {
  try {
    return finishSteps(decodeState(finishSteps(encodeState(state, codec)), codec));
  } catch {
    return undefined;
  }
}

/**
 * True if two results of `init` have a mutable object in common. A frozen object may be shared, unless it has contents
 * that freezing does not protect.
 */
function sharesMutableObject(one: unknown, other: unknown): boolean {
  const objects = objectsIn(one);
  for (const object of objectsIn(other)) if (objects.has(object) && isMutable(object)) return true;
  return false;
}

const isMutable = (object: object): boolean =>
  !(Object.isFrozen(object) || isTemporal(object)) ||
  types.isMap(object) ||
  types.isSet(object) ||
  types.isDate(object);

/** Returns every object that `root` contains, including itself. Getters are not run. */
function objectsIn(root: unknown): Set<object> {
  const found = new Set<object>();
  const add = (value: unknown): void => {
    if (typeof value === 'object' && value !== null) found.add(value);
  };
  add(root);
  // The iterator of a set also visits what is added meanwhile.
  for (const object of found) {
    if (ArrayBuffer.isView(object)) add(object.buffer);
    else if (types.isMap(object)) for (const entry of object) entry.forEach(add);
    else if (types.isSet(object) || Array.isArray(object)) object.forEach(add);
    else for (const name of Object.keys(object)) add(Object.getOwnPropertyDescriptor(object, name)?.value);
  }
  return found;
}
