/**
 * Jest runs a program in a realm of its own, but `structuredClone` and `response.json()` return values of the realm of
 * Node.js. Their classes are the usual ones with other prototypes, so these functions treat both realms alike.
 */
import { isDeepStrictEqual, types } from 'node:util';
import { runInNewContext } from 'node:vm';

const IS_SANDBOXED = Object.getPrototypeOf(structuredClone({})) !== Object.prototype;

/** Maps the built-in prototypes of Node.js's realm to those of this one. */
function localPrototypes(): Map<unknown, unknown> {
  const views = [DataView, Int8Array, Uint8Array, Uint8ClampedArray, Int16Array, Uint16Array, Int32Array, Uint32Array];
  const wideViews = [Float32Array, Float64Array, BigInt64Array, BigUint64Array];
  const samples: object[] = [{}, [], new Map(), new Set(), new Date(0), /./, new ArrayBuffer(0)];
  for (const View of [...views, ...wideViews]) samples.push(Reflect.construct(View, [new ArrayBuffer(0)]));
  return new Map(samples.map((one) => [Object.getPrototypeOf(structuredClone(one)), Object.getPrototypeOf(one)]));
}

const LOCAL_PROTOTYPES = IS_SANDBOXED ? localPrototypes() : undefined;

/** Returns the prototype that `value` would have if this realm had created it. */
export function prototypeOf(value: object): unknown {
  const prototype: unknown = Object.getPrototypeOf(value);
  return LOCAL_PROTOTYPES?.get(prototype) ?? prototype;
}

/** Like `structuredClone`, but the copy has the classes of this realm. */
export function cloneInRealm<Value>(value: Value): Value {
  const copy = structuredClone(value);
  if (!IS_SANDBOXED) return copy;
  // The iterator of a set also visits what is added meanwhile.
  const parts = new Set<unknown>([copy]);
  for (const part of parts) {
    if (typeof part !== 'object' || part === null) continue;
    Object.setPrototypeOf(part, prototypeOf(part) as object);
    for (const inner of types.isMap(part) || types.isSet(part) ? part : Object.values(part)) parts.add(inner);
  }
  return copy;
}

/** Like `isDeepStrictEqual`, which takes the same class of two realms for two classes. */
export function isDeepEqual(one: unknown, other: unknown): boolean {
  if (isDeepStrictEqual(one, other)) return true;
  try {
    return IS_SANDBOXED && isDeepStrictEqual(structuredClone(one), structuredClone(other));
  } catch {
    return false;
  }
}

/** Like `instanceof Error`, which in a sandbox is false for the errors of Node.js's own modules. */
export const isError = (value: unknown): value is Error =>
  value instanceof Error || (IS_SANDBOXED && types.isNativeError(value));

let wallClock: (() => number) | undefined;

/** Returns `Date.now` of a new realm, which no fake timer or spy of a test has replaced. */
export function realWallClock(): () => number {
  wallClock ??= runInNewContext('Date.now') as () => number;
  return wallClock;
}
