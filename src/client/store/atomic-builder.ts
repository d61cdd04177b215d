/** Several operations of a typed store as one command: `store.atomic().check(…).put(…).commit()`. */
import { SynodError } from '../../base/errors.ts';
import type { ItemResult } from '../../machine/kv/protocol/decode.ts';
import { type Item, item } from '../../machine/kv/protocol/encode.ts';
import { KV_CONFLICT, KV_NOT_A_NUMBER, KV_OK } from '../../machine/kv/protocol/single-key.ts';
import { checkOptions } from './check-options.ts';
import type { StoreContext } from './context.ts';
import type { AnyKey } from './keyspace.ts';
import { checkAddend, checkOf, checkTtl, decodeValue, notANumber, putOf, routingFor, sameShard } from './operations.ts';
import type { Expected, GuardOptions, Named, PutOptions } from './types.ts';

interface Operation {
  key: AnyKey;
  item: Item;
  /** Decodes the operation's result. Absent for operations that have none. */
  read?: (result: ItemResult) => unknown;
}

const decoder = new TextDecoder();

export class AtomicBuilder {
  readonly #store: StoreContext;
  readonly #checks: Operation[] = [];
  readonly #operations: Operation[] = [];
  readonly #others: Operation[] = [];

  constructor(store: StoreContext) {
    this.#store = store;
  }

  check(key: AnyKey, expected: Expected<unknown>): this {
    this.#checks.push({ key, item: checkOf(this.#store, key, expected) });
    return this;
  }

  get(key: AnyKey, options?: object): this {
    checkOptions('atomic.get', options);
    const read = ({ status, value, revision }: ItemResult): unknown =>
      status === KV_OK ? { value: decodeValue(this.#store, key, value), revision } : undefined;
    return this.#add({ key, item: item.get(this.#store.keys.encode(key)), read });
  }

  put(key: AnyKey, value: unknown, options: Pick<PutOptions, 'ttlMs' | 'lease'> = {}): this {
    checkOptions('atomic.put', options);
    return this.#add({ key, item: putOf(this.#store, key, value, options) });
  }

  delete(key: AnyKey, options?: object): this {
    checkOptions('atomic.delete', options);
    return this.#add({ key, item: item.delete(this.#store.keys.encode(key)) });
  }

  increment(key: AnyKey, by = 1, options: { ttlMs?: number } = {}): this {
    checkOptions('atomic.increment', options);
    const name = this.#store.keys.encode(key);
    // Reject an increment of a key that this command has already put or deleted. The kv machine checks that the key
    // holds a number before it applies any of the command's writes, so it would check the wrong value.
    if (this.#operations.some((other) => other.read === undefined && Buffer.compare(other.item.key, name) === 0))
      throw new SynodError(
        'ERR_SYNOD_CONFIG',
        `Cannot increment '${String(key)}' after writing or deleting it in the same command. Put the final value instead.`,
      );
    const read = ({ value }: ItemResult): number => Number(decoder.decode(value));
    return this.#add({ key, item: item.increment(name, checkAddend(by), checkTtl(options?.ttlMs)), read });
  }

  #add(operation: Operation): this {
    this.#operations.push(operation);
    return this;
  }

  else(branch: (operations: AtomicBuilder) => unknown): this {
    const other = new AtomicBuilder(this.#store);
    branch(other);
    if (other.#checks.length > 0 || other.#others.length > 0)
      throw new SynodError('ERR_SYNOD_CONFIG', 'An else branch takes only get, put, delete and increment.');
    this.#others.push(...other.#operations);
    return this;
  }

  async commit(options?: GuardOptions & Named): Promise<unknown> {
    checkOptions('atomic.commit', options);
    const all = [...this.#checks, ...this.#operations, ...this.#others];
    const routes = all.map(({ key }) => this.#store.keys.route(key));
    const route = routes[0];
    if (route === undefined)
      throw new SynodError('ERR_SYNOD_CONFIG', 'Cannot commit an empty command. Add a check or an operation.');
    const routing = await routingFor(this.#store.calls, options);
    for (const other of routes) sameShard(routing, route, other);
    if (options?.held !== undefined && this.#others.length > 0)
      throw new SynodError(
        'ERR_SYNOD_CONFIG',
        'A command with `held` cannot have an else branch, because that branch would run without the lock.',
      );
    const itemsOf = (operations: readonly Operation[]): Item[] => operations.map((operation) => operation.item);
    const items = {
      checks: itemsOf(this.#checks),
      operations: itemsOf(this.#operations),
      others: itemsOf(this.#others),
    };
    const { status, revision, failed, results } = await this.#store.guarded(route, items, options);
    if (status === KV_NOT_A_NUMBER)
      throw notANumber(
        all
          .filter(({ read }) => read)
          .map(({ key }) => String(key))
          .join("', '"),
      );
    const done = status === KV_CONFLICT ? this.#others : this.#operations;
    const values = done.flatMap(({ read }, i) => (read === undefined ? [] : [read(results[i] as ItemResult)]));
    if (status === KV_OK) return { ok: true, revision, results: values };
    return { ok: false, failed: failed.map((i) => this.#checks[i]?.key), results: values };
  }
}
