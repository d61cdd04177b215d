/** Several operations of a typed store as one command: `store.atomic().check(…).put(…).commit()`. */

import { binaryText } from '../base/binary-text.ts';
import { SynodError } from '../base/errors.ts';
import { type AtomicAnswer, type ItemResult, readAtomic } from '../wire/kv/decode.ts';
import { encodeAtomic, type Item, isReadOnly, item } from '../wire/kv/encode.ts';
import { ITEM_DELETE, ITEM_INCREMENT, ITEM_PUT } from '../wire/kv/layout.ts';
import { KV_CONFLICT, KV_NOT_A_NUMBER, KV_OK } from '../wire/kv/single-key.ts';
import { checkOptions, invalid } from './check-options.ts';
import type { Command } from './commit.ts';
import type { StoreContext } from './context.ts';
import { checkCounter } from './counters.ts';
import { type AnyKey, ownKey } from './keyspace.ts';
import { limitOptions } from './kv-calls.ts';
import { checkAddend, checkOf, checkTtl, decodeValue, notANumber, putOf } from './operations.ts';
import type { Entry, Expected, GuardOptions, Named, PutOptions } from './types.ts';

interface Operation {
  key: AnyKey;
  item: Item;
}

const decoder = new TextDecoder();
const itemsOf = (operations: readonly Operation[]): Item[] => operations.map((operation) => operation.item);

export class AtomicBuilder {
  readonly #store: StoreContext;
  readonly #checks: Operation[] = [];
  readonly #operations: Operation[] = [];
  readonly #others: Operation[] = [];
  /** The keys that the operations put or delete. */
  readonly #replaced = new Set<string>();

  constructor(store: StoreContext) {
    this.#store = store;
  }

  check(key: AnyKey, expected: Expected<unknown>): this {
    this.#checks.push({ key: ownKey(key), item: checkOf(this.#store, key, expected) });
    return this;
  }

  get(key: AnyKey, options?: object): this {
    checkOptions('atomic.get', options);
    return this.#add(key, item.get(this.#store.keys.encode(key)));
  }

  put(key: AnyKey, value: unknown, options: Pick<PutOptions, 'ttlMs' | 'lease'> = {}): this {
    checkOptions('atomic.put', options);
    return this.#replace(key, putOf(this.#store, key, value, options));
  }

  delete(key: AnyKey, options?: object): this {
    checkOptions('atomic.delete', options);
    return this.#replace(key, item.delete(this.#store.keys.encode(key)));
  }

  increment(key: AnyKey, by = 1, options: { ttlMs?: number } = {}): this {
    checkOptions('atomic.increment', options);
    const name = this.#store.keys.encode(key);
    checkCounter(this.#store.codecOf(key));
    // The kv machine checks that the key holds a number before it applies any of the command's writes, so it would
    // check the wrong value.
    if (this.#replaced.has(binaryText(name)))
      throw new SynodError(
        'ERR_SYNOD_CONFIG',
        `Cannot increment '${String(key)}' after writing or deleting it in the same command. Put the final value instead.`,
      );
    return this.#add(key, item.increment(name, checkAddend(by), checkTtl(options?.ttlMs)));
  }

  #replace(key: AnyKey, operation: Item): this {
    this.#replaced.add(binaryText(operation.key));
    return this.#add(key, operation);
  }

  #add(key: AnyKey, operation: Item): this {
    this.#operations.push({ key: ownKey(key), item: operation });
    return this;
  }

  else(branch: (operations: AtomicBuilder) => unknown): this {
    if (typeof branch !== 'function') throw invalid('branch', 'a function that adds operations', branch);
    const other = new AtomicBuilder(this.#store);
    for (const { item: earlier } of this.#others)
      if (earlier.kind === ITEM_PUT || earlier.kind === ITEM_DELETE) other.#replaced.add(binaryText(earlier.key));
    branch(other);
    if (other.#checks.length > 0 || other.#others.length > 0)
      throw new SynodError('ERR_SYNOD_CONFIG', 'An else branch takes only get, put, delete and increment.');
    this.#others.push(...other.#operations);
    return this;
  }

  async commit(given?: GuardOptions & Named): Promise<unknown> {
    const options = this.#store.checked('atomic.commit', given);
    // The builder may be extended while the command is in flight.
    const [checks, operations, others] = [[...this.#checks], [...this.#operations], [...this.#others]];
    const all = [...checks, ...operations, ...others];
    const [route, ...routes] = all.map(({ key }) => this.#store.keys.route(key));
    if (route === undefined)
      throw new SynodError('ERR_SYNOD_CONFIG', 'Cannot commit an empty command. Add a check or an operation.');
    if (options?.held !== undefined && others.length > 0)
      throw new SynodError(
        'ERR_SYNOD_CONFIG',
        'A command with `held` cannot have an else branch, because that branch would run without the lock.',
      );
    const command = {
      checks: itemsOf(checks),
      operations: withSumChecks(itemsOf(operations)),
      others: withSumChecks(itemsOf(others)),
      routes,
    };
    const { status, revision, failed, results } = await this.#send(route, command, options);
    const branch = status === KV_CONFLICT ? others : operations;
    const counters = (some: Operation[]) => some.filter(isIncrement).map(({ key }) => String(key));
    if (status === KV_NOT_A_NUMBER) throw notANumber([...new Set(counters(all))].join("', '"));
    const hasWritten = !isReadOnly(itemsOf(branch));
    const values = branch.flatMap((operation, i): unknown[] => {
      if (isIncrement(operation)) return [Number(decoder.decode(results[i].value))];
      return isReadOnly([operation.item]) ? [this.#entryOf(operation.key, results[i], hasWritten)] : [];
    });
    if (status === KV_OK) return { ok: true, revision, results: values };
    return { ok: false, failed: failed.map((i) => checks[i]?.key), results: values };
  }

  /**
   * Even a command that only reads is sent as a write, so that it sees the handle's earlier writes. A client that may
   * not write has none, and sends it as a query.
   */
  async #send(
    route: string,
    command: Command & Record<'checks' | 'operations' | 'others', Item[]>,
    options?: GuardOptions & Named,
  ): Promise<AtomicAnswer> {
    const { calls } = this.#store;
    const { checks, operations, others } = command;
    const next = calls.steps(limitOptions(options));
    try {
      return await this.#store.guarded(route, command, options);
    } catch (error) {
      const isQuery = options?.held === undefined && isReadOnly([...operations, ...others]);
      if (!isQuery || (error as SynodError).code !== 'ERR_SYNOD_ACCESS') throw error;
      return calls.query(route, () => encodeAtomic(checks, operations, others), readAtomic, next());
    }
  }

  /** After a write, a value that cannot be decoded must not reject the command, so reading `value` throws instead. */
  #entryOf(key: AnyKey, { status, value, revision }: ItemResult, hasWritten: boolean): Entry<unknown> | undefined {
    if (status !== KV_OK) return undefined;
    try {
      return { value: decodeValue(this.#store, key, value), revision };
    } catch (error) {
      if (!hasWritten) throw error;
      return {
        revision,
        get value(): never {
          throw error;
        },
      };
    }
  }
}

const isIncrement = (operation: Operation): boolean => operation.item.kind === ITEM_INCREMENT;

/**
 * Before it writes, the kv machine validates each increment against the stored number, even one that a guard skips. If
 * a key is incremented several times, a skipped increment by each running total makes it validate those sums too.
 */
function withSumChecks(operations: Item[]): Item[] {
  const totals = new Map<string, number>();
  const sums: Item[] = [];
  for (const { kind, key, operand = 0 } of operations) {
    if (kind !== ITEM_INCREMENT) continue;
    const before = totals.get(binaryText(key));
    const total = (before ?? 0) + operand;
    if (!Number.isSafeInteger(total)) throw notANumber(decoder.decode(key));
    if (before !== undefined) sums.push(item.increment(key, total));
    totals.set(binaryText(key), total);
  }
  if (sums.length === 0) return operations;
  const neverHolds = item.revision(sums[0].key, Number.MAX_SAFE_INTEGER);
  return [...operations, item.guard(neverHolds, sums.length), ...sums];
}
