/**
 * Hashes the JavaScript state of a `defineMachine` machine, so that replicas can compare their states. The hash depends
 * on values and their order, but not on object identity, because a restored replica has copies of constants that other
 * replicas share by reference.
 */

import { types } from 'node:util';
import { isTemporal, writeTemporal } from '../../api/temporal.ts';
import type { Fingerprint } from '../hosted-machine.ts';
import { bytesOfView, OBJECT, type StateVisitor, walkState } from './state-walk.ts';

/** The hash of a container with more than this many members is cached, in case the container is referenced again. */
const REHASHED_SIZE_MAX = 16;
/**
 * The cost of hashing a state is estimated as a number of values visited. In strings and byte arrays, this many
 * characters or bytes count as one value.
 */
const BYTES_PER_VALUE = 32;

const double = new Float64Array(1);
const doubleWords = new Int32Array(double.buffer);

function mix(hash: number, word: number): number {
  const mixed = Math.imul(hash ^ word, 0x9e3779b1);
  return (mixed << 13) | (mixed >>> 19);
}

class Hasher implements StateVisitor {
  /**
   * Set when a class instance, a function or a getter is found. Its contents cannot be hashed, so the state cannot be compared.
   */
  isDone = false;
  hash = 0;
  bytes = 0;
  /**
   * `#open` is the stack of containers (objects, arrays, maps and sets) that the walk is currently inside. For each,
   * `#outer` holds the running hash from before it was entered. The outermost `#knownDepth` of them already have an
   * entry in the hash cache `#known`.
   */
  readonly #open: object[] = [];
  readonly #outer: number[] = [];
  #knownDepth = 0;
  /**
   * The cached hashes of containers that are large or hold other containers. A container that is still being visited
   * has the hash 0, which stops the walk from following a cycle.
   */
  readonly #known = new Map<object, number>();
  #key: string | undefined;

  member(_index: number, key: string | undefined): void {
    this.#key = key;
  }

  #begin(tag: number): void {
    if (this.#key !== undefined) this.#text(this.#key);
    this.#key = undefined;
    this.hash = mix(this.hash, tag);
  }

  #text(text: string): void {
    let hash = mix(this.hash, text.length);
    for (let i = 0; i < text.length; i++) hash = mix(hash, text.charCodeAt(i));
    this.hash = hash;
    this.bytes += text.length;
  }

  #number(value: number): void {
    // Normalize the number so that equal states hash equally. Adding 0 turns -0 into 0, as restoring a JSON snapshot
    // does. NaN is replaced by a constant, because it has many bit patterns.
    double[0] = Number.isNaN(value) ? Number.MAX_VALUE : value + 0;
    this.hash = mix(mix(this.hash, doubleWords[0]), doubleWords[1]);
  }

  primitive(value: unknown): void {
    // Skip properties whose value is undefined. A replica restored from a JSON snapshot lacks them, and must still get
    // the same hash.
    if (value === undefined && this.#key !== undefined) return;
    this.#begin(typeof value === 'number' ? 1 : typeof value === 'string' ? 2 : 3);
    if (typeof value === 'number') this.#number(value);
    else if (typeof value === 'function' || typeof value === 'symbol') this.isDone = true;
    else this.#text(String(value));
  }

  accessor(): void {
    this.isDone = true;
  }

  hole(): void {
    this.primitive(undefined);
  }

  leaf(value: object): void {
    this.#begin(4);
    const bytes = bytesOfView(value);
    if (bytes !== undefined) {
      let hash = mix(this.hash, bytes.length);
      for (let i = 0; i < bytes.length; i++) hash = mix(hash, bytes[i]);
      this.hash = hash;
      this.bytes += bytes.length;
    } else if (types.isDate(value)) this.#number(value.getTime());
    else if (types.isRegExp(value)) this.#text(String(value));
    else if (isTemporal(value)) this.#text(writeTemporal(value) as string);
    else this.isDone = true;
  }

  open(value: object, kind: number, size: number): boolean {
    this.#begin(5 + kind);
    const open = this.#open;
    if (this.#knownDepth < open.length) {
      this.#known.set(open[open.length - 1], 0);
      this.#knownDepth = open.length;
    }
    const known = this.#known.get(value);
    if (known !== undefined) {
      this.hash = mix(this.hash, known);
      return false;
    }
    open.push(value);
    this.#outer.push(this.hash);
    this.hash = kind === OBJECT ? 0 : size;
    return true;
  }

  close(value: object, _kind: number, size: number): void {
    const isNested = this.#knownDepth === this.#open.length;
    if (isNested || size > REHASHED_SIZE_MAX) this.#known.set(value, this.hash);
    if (isNested) this.#knownDepth -= 1;
    this.#open.pop();
    this.hash = mix(this.#outer.pop() as number, this.hash);
  }
}

/**
 * Hashes `state`, yielding periodically so that a large state does not block the thread. The hash is undefined if the
 * state holds a class instance, a function or a getter.
 */
export function* fingerprintState(state: unknown): Generator<void, Fingerprint> {
  const hasher = new Hasher();
  const values = yield* walkState(state, hasher);
  return { hash: hasher.isDone ? undefined : hasher.hash, cost: values + hasher.bytes / BYTES_PER_VALUE };
}
