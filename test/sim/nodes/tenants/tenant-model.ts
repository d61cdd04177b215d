/**
 * A model of one partition, which knows nothing of shards, stored keys or indexes. It replays the events of a journal,
 * and so predicts every reply and every answer.
 */
import { COUNT_MIN, ITEMS, type Item, type Order, PARTITIONS, type Question, wholeKey } from './tenants.ts';

/** The entries of a transaction, or a single command. Their keys have no partition. */
export type Entries = readonly (readonly [item: string, order: Order])[];

/** Returns the entries that were sent to a partition for an event such as `7:x`, if any. */
export type Lookup = (partition: string, event: string) => Entries | undefined;

export type Verdict = { counts: number[] } | { code: string; entry: number };

/** Splits `7:x<2` into `7:x`, `<` and the sender's partition. */
export function parseEvent(text: string): { event: string; mark: string; from: string | undefined } {
  const [, event, mark, from] = /^([^!<>]*)([!<>]?)(\d*)$/.exec(text) as string[];
  return { event, mark, from: from === '' ? undefined : PARTITIONS[Number(from)] };
}

/** Returns the partition and the item that a handler in `own` reaches with the key `to`. */
export function targetOf(own: string, to: string): [partition: string, item: string] {
  const [, partition = own, item] = /^(?:\{(.*)\})?(.*)$/u.exec(to) as string[];
  return [partition, item];
}

export class TenantModel {
  version = 0;
  readonly #partition: string;
  readonly #lookup: Lookup;
  #items = new Map<string, Item>();

  constructor(partition: string, lookup: Lookup) {
    this.#partition = partition;
    this.#lookup = lookup;
  }

  /** @throws if the event cannot have happened next. */
  replay(text: string): void {
    if (text.startsWith('v')) {
      this.#migrate(Number(text.slice(1)));
      return;
    }
    const { event, mark, from = this.#partition } = parseEvent(text);
    const entries = this.#lookup(from, event);
    if (entries === undefined) throw new Error(`${text} was not sent to this partition`);
    const [[item, order]] = entries;
    const [partition, target] = targetOf(from, 'to' in order ? order.to : item);
    const isShipped = order.type === 'ship';
    if (mark === '' && 'counts' in this.propose(entries)) return;
    if (mark === '!' && order.type === 'later') this.#change(target, order.amount, item);
    else if (mark === '<' && isShipped && !order.isRefused && partition === this.#partition)
      this.#change(target, order.amount, this.#seen(from, item));
    else if (mark === '>' && isShipped && order.isRefused)
      this.#change(item, order.amount, this.#seen(partition, target));
    else throw new Error(`${text} cannot have happened`);
  }

  /** Applies all entries or none. */
  propose(entries: Entries): Verdict {
    const [before, counts] = [new Map(this.#items), [] as number[]];
    for (const [entry, [item, order]] of entries.entries()) {
      const isStray = order.type === 'move' && /[{}]/.test(order.to);
      if (order.type === 'move' && !isStray) this.#change(order.to, order.amount, item);
      counts.push(this.#change(item, order.type === 'add' ? order.amount : -order.amount, 'a caller'));
      if (!isStray && counts[entry] >= COUNT_MIN) continue;
      this.#items = before;
      return { code: isStray ? 'ERR_SYNOD_KEY' : 'EMPTY', entry };
    }
    return { counts };
  }

  answer(question: Question): unknown {
    if ('own' in question || 'read' in question)
      return this.#items.get('own' in question ? question.own : question.read) ?? null;
    const { from, offset, reverse } = 'page' in question ? question.page : question.handle;
    const sorted = [...this.#items]
      .filter(([, { count }]) => count >= from)
      .sort(([one, a], [other, b]) => a.count - b.count || ITEMS.indexOf(one) - ITEMS.indexOf(other));
    const page = (reverse ? sorted.reverse() : sorted).slice(offset);
    return 'page' in question
      ? [sorted.length, page]
      : page.map(([key, item]) => [wholeKey(this.#partition, key), item]);
  }

  #seen(partition: string, item: string): string {
    return partition === this.#partition ? item : wholeKey(partition, item);
  }

  #change(item: string, amount: number, note: string): number {
    const count = (this.#items.get(item)?.count ?? 0) + amount;
    if (count === 0) this.#items.delete(item);
    else this.#items.set(item, { count, note });
    return count;
  }

  #migrate(version: number): void {
    if (this.version > 0 && version !== this.version + 1)
      throw new Error(`version ${version} follows version ${this.version}`);
    this.version = version;
    for (const item of this.#items.keys()) this.#change(item, version, `${item} of ${this.#partition}`);
  }
}
