/**
 * Traverses a machine's JavaScript state depth first. It works in short steps, so that a large state does not block the
 * worker thread, and uses an explicit stack, so that deep nesting cannot overflow the call stack. The state must not
 * change until the traversal has ended.
 */
import { isDeepStrictEqual, types } from 'node:util';
import { prototypeOf } from '../../platform/realm.ts';

export const ARRAY = 0;
export const SET = 1;
export const OBJECT = 2;
export const MAP = 3;
/** An object without members to visit: a date, a typed array, a regular expression or a class instance. */
const LEAF = 4;

/**
 * The number of values that the traversal visits before it yields to other work. Visiting this many takes about a
 * millisecond.
 */
export const VALUES_PER_STEP = 1 << 13;

export interface StateVisitor {
  /** Set by the visitor to end the walk early. */
  readonly isDone: boolean;
  primitive(value: unknown): void;
  /** Called for a property with a getter or setter. It is not run. */
  accessor(key: string): void;
  leaf(value: object): void;
  /** Called for a missing element of a sparse array. */
  hole(): void;
  /**
   * Called on entering an array, set, object or map. Return false to skip its members, in which case `close` is not
   * called.
   */
  open(value: object, kind: number, size: number): boolean;
  /**
   * Called before each member of a container is visited. For an object, `key` is the property name. For a map, `key` is
   * undefined, and each key and each value is visited as a member of its own.
   */
  member(index: number, key: string | undefined): void;
  close(value: object, kind: number, size: number): void;
}

class Frame {
  value: object = this;
  kind = ARRAY;
  /** The items of an array or set, the property names of an object, or the keys of a map. */
  items: readonly unknown[] = [];
  mapValues: readonly unknown[] = [];
  /** The position of the next member to visit. A map has two positions per entry, for the key and the value. */
  at = 0;
  end = 0;
}

function kindOf(value: object): number {
  const prototype = prototypeOf(value);
  if (prototype === Object.prototype || prototype === null) return OBJECT;
  if (prototype === Array.prototype) return ARRAY;
  return prototype === Map.prototype ? MAP : prototype === Set.prototype ? SET : LEAF;
}

const isAccessor = (value: object, key: string): boolean =>
  !('value' in (Object.getOwnPropertyDescriptor(value, key) as PropertyDescriptor));

class Walk {
  readonly #visitor: StateVisitor;
  /**
   * The traversal's stack, with one frame for each container that it is inside. Frame objects are reused, so only the
   * first `#depth` are in use.
   */
  readonly #frames: Frame[] = [];
  #depth = 0;
  values = 0;

  constructor(visitor: StateVisitor) {
    this.#visitor = visitor;
  }

  visit(value: unknown): void {
    const visitor = this.#visitor;
    if (typeof value !== 'object' || value === null) {
      visitor.primitive(value);
      return;
    }
    const kind = kindOf(value);
    if (kind === LEAF) visitor.leaf(value);
    else if (kind === OBJECT) {
      const names = Object.keys(value);
      if (visitor.open(value, kind, names.length)) this.#push(value, kind, names);
    } else if (kind === ARRAY) {
      if (visitor.open(value, kind, (value as unknown[]).length)) this.#push(value, kind, value as unknown[]);
    } else if (visitor.open(value, kind, (value as Set<unknown>).size)) {
      const frame = this.#push(value, kind, [...(value as Set<unknown>).keys()]);
      if (kind === MAP) frame.mapValues = [...(value as Map<unknown, unknown>).values()];
    }
  }

  #push(value: object, kind: number, items: readonly unknown[]): Frame {
    if (this.#depth === this.#frames.length) this.#frames.push(new Frame());
    const frame = this.#frames[this.#depth++];
    frame.value = value;
    frame.kind = kind;
    frame.items = items;
    frame.at = 0;
    frame.end = kind === MAP ? 2 * items.length : items.length;
    return frame;
  }

  /** Visits up to VALUES_PER_STEP values. Returns true if more may remain. */
  step(): boolean {
    const visitor = this.#visitor;
    for (let left = VALUES_PER_STEP; left > 0; left--) {
      if (this.#depth === 0 || visitor.isDone) return false;
      const frame = this.#frames[this.#depth - 1];
      const { kind, at, items } = frame;
      if (at === frame.end) {
        this.#depth -= 1;
        visitor.close(frame.value, kind, items.length);
        continue;
      }
      frame.at = at + 1;
      this.values += 1;
      const key = kind === OBJECT ? (items[at] as string) : undefined;
      visitor.member(at, key);
      if (key !== undefined && isAccessor(frame.value, key)) visitor.accessor(key);
      else if (key !== undefined) this.visit((frame.value as Record<string, unknown>)[key]);
      else if (kind === MAP) this.visit((at & 1) === 0 ? items[at >> 1] : frame.mapValues[at >> 1]);
      else if (items[at] === undefined && !(at in items)) visitor.hole();
      else this.visit(items[at]);
    }
    return true;
  }
}

/** Visits every value in `state`, yielding between steps, and returns the number of values nested in it. */
export function* walkState(state: unknown, visitor: StateVisitor): Generator<void, number> {
  const walk = new Walk(visitor);
  walk.visit(state);
  while (walk.step()) yield;
  return walk.values;
}

/** Returns the bytes of a typed array, `DataView` or `ArrayBuffer`, or undefined for any other object. */
export function bytesOfView(value: object): Uint8Array | undefined {
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  return types.isArrayBuffer(value) ? new Uint8Array(value) : undefined;
}

/** Returns the name of a property that was assigned to an array, map or set. The walk does not visit such properties. */
export function extraPropertyOf(value: object, kind: number): string | undefined {
  if (kind === OBJECT) return undefined;
  if (kind !== ARRAY) return Object.keys(value)[0];
  // Listing the keys of an array takes far longer than this comparison. The indices come first.
  const copy = Array.prototype.slice.call(value);
  return isDeepStrictEqual(value, copy) ? undefined : Object.keys(value)[Object.keys(copy).length];
}
