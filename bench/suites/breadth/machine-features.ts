/** The calls of a store-backed machine. Unless a feature has its own floor, the same code runs on Synod and on Maps. */
import type { Subscription } from '../../../src/index.ts';
import { check, type HandleFeature, range, type Scene, type Side, type Variants } from './feature.ts';
import type { Command } from './handlers.ts';
import { callersOf, type Document, documentOf, LARGE_VALUE } from './inputs.ts';
import { type MachineCalls, mapMachine } from './map-floor.ts';

interface Filled extends Scene {
  value: Document;
  keys: string[];
  keyAt(n: number): string;
}
type Make = (machine: MachineCalls, filled: Filled) => Side | Promise<Side>;
type Subscribing = MachineCalls & { subscribe(key: string, query: null): Subscription<Document> };

const VALUES: Variants = { large: LARGE_VALUE };
const ROWS: Variants = { small: { count: 100 }, large: { count: 4000 } };
const [KEYS, KEYS_WITH_ROWS, PAGE] = [64, 4, 20];

/** Each routing key gets the value, and with `hasRows` also `count` further values. */
function feature(variants: Variants, make: Make, { floor = make, hasRows = false } = {}): HandleFeature {
  async function sideOn(machine: MachineCalls, scene: Scene, makeSide: Make): Promise<Side> {
    const { input } = scene;
    const [value, { count }] = [documentOf(input), input];
    const keys = range(hasRows ? KEYS_WITH_ROWS : KEYS, (n) => `${input.prefix}${n}`);
    await Promise.all(keys.map((key) => machine.propose(key, { type: 'set', value })));
    if (hasRows) await Promise.all(keys.map((key) => machine.propose(key, { type: 'fill', count, value })));
    const side = await makeSide(machine, { ...scene, value, keys, keyAt: (n) => keys[n % keys.length] });
    return { callers: Math.min(keys.length, callersOf(input)), ...side };
  }
  return {
    ...variants,
    hasMachine: true,
    beside: 'Maps of JSON',
    load: (handle, scene) => sideOn(handle as unknown as MachineCalls, scene, make),
    floor: (_, scene) => sideOn(mapMachine(), scene, floor),
  };
}

const proposing =
  (commandOf: (filled: Filled, n: number) => Command): Make =>
  (machine, filled) => ({ call: async (n) => check(await machine.propose(filled.keyAt(n), commandOf(filled, n))) });

/** The command handles all rows of its key, and returns their number. */
function onRows(type: string): HandleFeature {
  const make: Make = (machine, { input: { count }, value, keyAt }) => ({
    entries: count,
    call: async (n) => check((await machine.propose(keyAt(n), { type, count, value })) === count),
  });
  return feature(ROWS, make, { hasRows: true });
}

const read: Make = (machine, { keyAt }) => ({ call: async (n) => check(await machine.read(keyAt(n), null)) });

const subscribe: Make = async (machine, { input, closers, keys }) => {
  const answers = keys.map((key) => range(input.watchers, () => (machine as Subscribing).subscribe(key, null)));
  closers.push(() => Promise.all(answers.flat().map((one) => one.return())));
  await Promise.all(answers.flat().map((one) => one.next()));
  const change = async (equal: Subscription<Document>[], n: number): Promise<void> => {
    const turn = await machine.propose(keys[n], { type: 'bump' });
    for (const { value } of await Promise.all(equal.map((one) => one.next()))) check(value?.turn === turn);
  };
  return { callers: 1, entries: keys.length, call: () => Promise.all(answers.map(change)) };
};
const bumpAndParse: Make = (machine, { input, keyAt }) => ({
  async call(n) {
    await machine.propose(keyAt(n), { type: 'bump' });
    const text = JSON.stringify(await machine.read(keyAt(n), null));
    for (let left = input.watchers; left > 1; left--) JSON.parse(text);
  },
});

const firstAnswer: Make = (machine, { keyAt }) => ({
  async call(n) {
    for await (const { turn } of (machine as Subscribing).subscribe(keyAt(n), null)) return check(turn === 0);
  },
});

const page: Make = (machine, { keyAt }) => ({
  call: async (n) => check(((await machine.read(keyAt(n), PAGE)) as unknown[]).length === PAGE),
});

export const MACHINE_FEATURES: Readonly<Record<string, HandleFeature>> = {
  propose: feature(
    VALUES,
    proposing(({ value }) => ({ type: 'set', value })),
  ),
  'propose-id': feature(VALUES, (machine, { input, value, keyAt }) => ({
    call: (n) => machine.propose(keyAt(n), { type: 'set', value }, { id: `${input.prefix}${n}`, idsKeptMs: 2000 }),
  })),
  read: feature(VALUES, read),
  refusal: feature({}, (machine, { keyAt }) => ({
    call: async (n) => check((await machine.propose(keyAt(n), { type: 'refuse' }).catch((error) => error)).message),
  })),
  timer: feature(
    { large: { size: 4096 } },
    proposing(({ value }) => ({ type: 'timer', value })),
  ),
  message: feature(
    { large: { size: 4096 } },
    proposing(({ value, keyAt }, n) => ({ type: 'send', to: keyAt(n + 7), value })),
  ),
  'state-change': feature(
    VALUES,
    proposing(() => ({ type: 'bump' })),
  ),
  'state-fill': onRows('fill'),
  'state-each': onRows('each'),
  'state-list': onRows('list'),
  'state-put-list': onRows('append'),
  'state-page': feature(ROWS, page, { hasRows: true }),
  subscribe: feature({ large: { size: 8192 } }, subscribe, { floor: bumpAndParse }),
  'subscribe-many': feature({ small: { watchers: 20 }, large: { watchers: 200 } }, subscribe, { floor: bumpAndParse }),
  'subscribe-open': feature({}, firstAnswer, { floor: read }),
};
