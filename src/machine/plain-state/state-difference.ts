/** Finds where two plain states differ, without quoting their values. */
import { types } from 'node:util';
import { isInstance, showPath } from '../../api/codecs/json-loss.ts';
import { isTemporal, writeTemporal } from '../../api/temporal.ts';
import { isDeepEqual } from '../../platform/realm.ts';

const VALUES_PER_STEP = 16_384;

/** The keys of a map are data, so a member of one has no `key`. */
type Member = [key: string | number | undefined, one: unknown, other: unknown];

/**
 * Returns the place of a difference, as in `state.names`, or undefined if there is none. The order within objects, maps
 * and sets does not count, and an `undefined` field equals a missing one. It yields regularly.
 */
export function* differenceOf(state: unknown, otherState: unknown): Generator<void, string | undefined> {
  // A state may be circular, and deeper than the stack.
  const compared = new WeakMap<object, unknown>();
  const open: Member[][] = [[[0, state, otherState]]];
  const path: Member[0][] = [];
  for (let count = 1; open.length > 0; count++) {
    if (count % VALUES_PER_STEP === 0) yield;
    const next = open[open.length - 1].pop();
    if (next === undefined) open.pop();
    else if (next[1] !== next[2]) {
      const [key, one, other] = next;
      path.splice(open.length - 1, path.length, key);
      if (compared.has(one as object) && compared.get(one as object) === other) continue;
      const members = membersOf(one, other);
      if (members !== undefined) {
        compared.set(one as object, other);
        open.push(members.reverse());
      } else if (!isSameLeaf(one, other)) return `state${showPath(path.slice(1))}`;
    }
  }
  return undefined;
}

/** Deep equality takes any two Temporal values of one class for equal. */
const isSameLeaf = (one: unknown, other: unknown): boolean =>
  isTemporal(one) && isTemporal(other) ? writeTemporal(one) === writeTemporal(other) : isDeepEqual(one, other);

/** Pairs the members of two containers. Returns undefined for any other values, and if the pairs would miss a member. */
function membersOf(one: unknown, other: unknown): Member[] | undefined {
  if (Array.isArray(one) && Array.isArray(other))
    return one.length === other.length ? Array.from(one, (member, i) => [i, member, other[i]]) : undefined;
  if (types.isMap(one) && types.isMap(other)) {
    const hasSameKeys = one.size === other.size && [...one.keys()].every((key) => other.has(key));
    return hasSameKeys ? Array.from(one, ([key, member]) => [undefined, member, other.get(key)]) : undefined;
  }
  if (!isRecord(one) || !isRecord(other)) return undefined;
  const names = new Set([...Object.keys(one), ...Object.keys(other)]);
  return Array.from(names, (name) => [name, ownField(one, name), ownField(other, name)]);
}

const isRecord = (value: unknown): value is object =>
  typeof value === 'object' && value !== null && !Array.isArray(value) && !isInstance(value);

const ownField = (record: object, name: string): unknown =>
  Object.hasOwn(record, name) ? Reflect.get(record, name) : undefined;
