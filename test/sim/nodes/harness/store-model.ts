/**
 * The reference model of the store: a map, for keys that one client owns. It predicts every reply. The only freedom of
 * the real store is the size of each new revision, so the model takes that from the reply once it has checked its order.
 */
import { isDeepStrictEqual } from 'node:util';
import type { Entry, Expected } from '../../../../src/store/types.ts';
import type { Call } from './calls.ts';

/** A put or deletion. `revision` is undefined if no reply has shown it, and is then only known to exceed `above`. */
interface Version {
  key: string;
  value: string | undefined;
  revision: number | undefined;
  above: number;
}

// biome-ignore lint/suspicious/noExplicitAny: reason: the reply of the real store may be anything
type Claimed = any;

export class StoreModel {
  /** All changes in order. */
  readonly changes: Version[];
  /** The keys that have an expiry. It is too far away to pass during a run. */
  readonly #expiring: Set<string>;
  #revision: number;

  constructor(changes: readonly Version[] = [], revision = 0, expiring: Iterable<string> = []) {
    this.#expiring = new Set(expiring);
    this.changes = [...changes];
    this.#revision = revision;
  }

  clone(): StoreModel {
    return new StoreModel(this.changes, this.#revision, this.#expiring);
  }

  /** The last change of a key, unless the key does not exist. */
  find(key: string): Version | undefined {
    const last = this.changes.findLast((change) => change.key === key);
    return last?.value === undefined ? undefined : last;
  }

  /** True if `entry` is what a read of `key` must return. */
  explains(key: string, entry: Entry<string> | undefined): boolean {
    return isDeepStrictEqual(this.clone().#read(key, entry), entry);
  }

  /** Applies a call, and returns the reply that it must have. `claimed` is its actual reply, if there was one. */
  apply({ name, keys, values = [], options = {}, after = 0 }: Call, claimed?: Claimed): unknown {
    const [[key], [value]] = [keys, values];
    const old = this.find(key)?.value;
    const holds = this.#holds(key, options.if);
    const sum = Number(old ?? 0) + Number(value);
    switch (name) {
      case 'get':
        return this.#read(key, claimed);
      case 'getMany':
        return keys.map((one, at) => this.#read(one, claimed?.[at]));
      case 'list': {
        const listed = options.reverse === true ? this.#keys().reverse() : this.#keys();
        return listed.map((one, at) => ({ key: one, ...this.#read(one, claimed?.[at]) }));
      }
      case 'count':
        return this.#keys().length;
      case 'ttl':
        return old === undefined ? undefined : this.#expiring.has(key);
      case 'put':
        return holds
          ? this.#write([[key, value]], claimed, (options.ttlMs ?? options.expiresAt) !== undefined)
          : undefined;
      case 'delete':
        if (holds && old !== undefined) this.#write([[key, undefined]]);
        return holds && old !== undefined;
      case 'increment':
        if (holds) this.#write([[key, `${sum}`]], undefined, this.#expiring.has(key));
        return holds ? sum : undefined;
      case 'touch':
        if (holds && old !== undefined) this.#expiring.add(key);
        return holds && old !== undefined;
      case 'update':
        return {
          value: `${sum}`,
          revision: this.#write([[key, `${sum}`]], claimed?.revision, this.#expiring.has(key)),
        };
      case 'clear': {
        const cleared = this.#keys();
        this.#write(cleared.map((one) => [one, undefined]));
        return cleared.length;
      }
      case 'atomic': {
        if (!holds) return { ok: false, failed: [key], results: [this.#read(key, claimed?.results?.[0])] };
        const writes = keys.map((one, at): [string, string] => [one, values[at]]);
        return { ok: true, revision: this.#write(writes, claimed?.revision), results: [] };
      }
      case 'transaction':
        this.#write([[key, value]]);
        if (old !== undefined) this.#write([[keys[1], old]]);
        return old;
      case 'watch':
        return this.#watch(after, claimed ?? []);
      default:
        throw new Error(`The store model has no rule for ${name}.`);
    }
  }

  #keys(): string[] {
    return [...new Set(this.changes.map(({ key }) => key))].filter((key) => this.find(key) !== undefined).sort();
  }

  #holds(key: string, expected: Expected<string> | undefined): boolean {
    const found = this.find(key);
    if (typeof expected === 'number') return found?.revision === expected;
    if (typeof expected === 'object') return found?.value === expected.value;
    return expected === undefined || (expected === 'present') === (found !== undefined);
  }

  #write(writes: readonly [string, string | undefined][], claimed?: unknown, expires = false): number | string {
    const above = this.#revision;
    const revision = typeof claimed === 'number' && claimed > above ? claimed : undefined;
    for (const [key, value] of writes) {
      this.changes.push({ key, value, revision, above });
      this.#expiring[expires ? 'add' : 'delete'](key);
    }
    this.#revision = revision ?? above;
    return revision ?? `a revision above ${above}`;
  }

  #read(key: string, claimed: Claimed): object | undefined {
    const found = this.find(key);
    return found && { value: found.value, revision: this.#revisionOf(found, claimed) };
  }

  /** A watch may end early, but must not skip, repeat or reorder a change. */
  #watch(after: number, claimed: Claimed[]): object[] {
    const first = this.changes.findIndex(({ revision }) => revision === after) + 1;
    return this.changes.slice(first, first + claimed.length).map((change, at) => {
      const { key, value } = change;
      const revision = this.#revisionOf(change, claimed[at]);
      return value === undefined
        ? { type: 'delete', key, revision, isExpired: false }
        : { type: 'put', key, value, revision };
    });
  }

  /** The first reply that shows the revision of a change fixes it. Changes of different keys may share a revision. */
  #revisionOf(change: Version, claimed: Claimed): number | string {
    if (change.revision !== undefined) return change.revision;
    const [place, revision] = [this.changes.indexOf(change), claimed?.revision];
    const isOrdered = this.changes.every((other, at) => {
      if (other.revision === undefined) return true;
      return other.revision === revision ? other.key !== change.key : other.revision < revision === at < place;
    });
    if (!(revision > change.above && isOrdered)) return `a revision above ${change.above}, in the order of the changes`;
    // Clones share their versions.
    this.changes[place] = { ...change, revision };
    this.#revision = Math.max(this.#revision, revision);
    return revision;
  }
}
