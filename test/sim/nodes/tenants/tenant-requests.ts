/** Draws what the tenants' clients send. */
import type { Prng } from '../../../../src/base/prng.ts';
import type { TenantCall } from './tenant-calls.ts';
import type { Entries } from './tenant-model.ts';
import { COUNT_MIN, ITEMS, type Order, PARTITIONS, type Page, type Question, wholeKey } from './tenants.ts';

/** Returns from one to `most` different elements. */
export function drawSome<T>(prng: Prng, all: readonly T[], most: number): T[] {
  return [...new Set(Array.from({ length: prng.range(1, most + 1) }, () => prng.pick(all)))];
}

function drawOrder(prng: Prng, types: readonly (Order['type'] | 'stray')[]): Order {
  const [type, amount, to] = [prng.pick(types), prng.range(1, 4), prng.pick(ITEMS)];
  const foreign = wholeKey(prng.pick(PARTITIONS), to);
  if (type === 'add') return { type, amount: prng.range(-6, 12) };
  if (type === 'later') return { type, amount, to, ms: prng.pick([1, 300, 3000]) };
  if (type === 'ship') return { type, amount, to: prng.chance(0.8) ? foreign : to, isRefused: prng.chance(0.3) };
  return { type: 'move', amount, to: type === 'stray' ? prng.pick([foreign, `{${to}}`, `${to}{`]) : to };
}

/** Returns requests that share an id and their first command: commands at different keys, and perhaps a transaction. */
export function drawRequests(prng: Prng, number: number): { entries: Entries; isAtomic: boolean }[] {
  const order = { ...drawOrder(prng, ['add', 'add', 'add', 'move', 'later', 'ship', 'ship', 'ship', 'stray']), number };
  return drawSome(prng, ITEMS, 3).map((item, at) => {
    const isAtomic = at === 0 && prng.chance(0.5);
    const later = () => [prng.pick(ITEMS), drawOrder(prng, ['add', 'add', 'move'])] as const;
    const rest = Array.from({ length: isAtomic ? prng.range(0, 3) : 0 }, later);
    // A key cannot call itself.
    const entries = [[item, order] as const, ...rest].map(([key, one]): Entries[number] =>
      one.type !== 'ship' && 'to' in one && one.to === key
        ? [key, { ...one, to: ITEMS[(ITEMS.indexOf(key) + 1) % ITEMS.length] }]
        : [key, one],
    );
    return { entries, isAtomic };
  });
}

export function drawPage(prng: Prng): Page {
  return { from: prng.pick([COUNT_MIN, COUNT_MIN, 0, 6]), offset: prng.pick([0, 0, 1]), reverse: prng.chance(0.5) };
}

export function drawQuery(prng: Prng): Question {
  return prng.pick([{ own: prng.pick(ITEMS) }, { read: prng.pick(ITEMS) }, { page: drawPage(prng) }]);
}

/** Returns calls that must fail with `ERR_SYNOD_KEY`, each with the entry that the error must name. */
export function drawMistakes(prng: Prng): [call: TenantCall, entry: number | undefined][] {
  const [item, add] = [prng.pick(ITEMS), { type: 'add', amount: 1 }];
  const own = prng.pick(PARTITIONS);
  const other = prng.pick(PARTITIONS.filter((partition) => partition !== own));
  const invalid = [item, `{}${item}`, `{${own}}`, `{${own}}${item}}`, `{${own}}${item}{`, `{${own}\ud800}${item}`];
  const crossing = [own, own, other].map((partition): [string, unknown] => [wholeKey(partition, item), add]);
  return [
    ...invalid.map((key): [TenantCall, undefined] => [
      { method: prng.pick(['propose', 'read'] as const), entries: [[key, add]] },
      undefined,
    ]),
    [{ method: 'proposeAtomic', entries: crossing }, 2],
    [{ method: 'readAtomic', entries: crossing }, 2],
  ];
}
