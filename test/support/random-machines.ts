/**
 * Random store-backed machines with their logs. The machine interprets each command as a short program, and replies with
 * everything that it has read. Routing keys, names and ids are few, so that the commands of a batch often meet.
 */

import * as fc from 'fast-check';
import { bytes, type Codec, json, text } from '../../src/api/codecs/codecs.ts';
import { structured } from '../../src/api/codecs/structured-codec.ts';
import { refusal } from '../../src/machine/definition/refusal.ts';
import { calendar, encodeAtomic, encodeHistory, item } from '../../src/wire/kv/encode.ts';
import { sidecarPrefix } from '../../src/wire/kv/layout.ts';
import { encodeRequest } from '../../src/wire/kv/request.ts';
import { parkedKey } from '../../src/wire/kv/reserved-keys.ts';
import { kv } from '../../src/wire/kv/single-key.ts';
import { typedProtocol } from '../../src/wire/typed-protocol.ts';
import { START_MS } from './applied-machine.ts';

const toBytes = (value: unknown): Uint8Array => new Uint8Array(Buffer.from(JSON.stringify(value)));
const fromBytes = (stored: Uint8Array): unknown => JSON.parse(Buffer.from(stored).toString());
const same = (value: unknown): unknown => value;
const reused = Buffer.alloc(1 << 20);

/** `wrap` turns JSON data into a value that the codec takes, and `unwrap` turns it back. */
export function codecsOf(builtin = { json, structured, text, bytes }) {
  const schema = { '~standard': { validate: (value: unknown) => ({ value }) } };
  const custom: Codec<unknown> = {
    encode: (value) => reused.subarray(0, reused.write(JSON.stringify(value))),
    decode: fromBytes,
  };
  return {
    json: { codec: builtin.json, wrap: same, unwrap: same },
    structured: { codec: builtin.structured, wrap: same, unwrap: same },
    schema: { codec: builtin.json.of(schema), wrap: same, unwrap: same },
    custom: { codec: custom, wrap: same, unwrap: same },
    text: { codec: builtin.text, wrap: JSON.stringify, unwrap: JSON.parse },
    bytes: { codec: builtin.bytes, wrap: toBytes, unwrap: fromBytes },
  } as Record<string, Coding>;
}

interface Coding {
  codec: Codec<unknown>;
  wrap(data: unknown): unknown;
  unwrap(value: unknown): unknown;
}

type Step = [kind: string, name: string, number: number];

/** Values of each size that has a path of its own. The last one fills a run's buffer. */
const VALUES = [
  (n: number) => n,
  (n: number) => ({ n, list: [n / 4, null] }),
  (n: number) => ({ n, list: Array.from({ length: 12 }, (_, i) => ({ i, text: `entry ${n}` })) }),
  (n: number) => ({ n, text: 'é' }),
  (n: number) => ({ n, text: 'x'.repeat(8000) }),
  (n: number) => ({ n, text: 'x'.repeat(90_000) }),
];

export function definitionOf({ codec, wrap, unwrap }: Coding) {
  // biome-ignore lint/suspicious/noExplicitAny: reason: the values depend on the codec
  function interpret(state: any, steps: Step[], context: any): unknown[] {
    const seen: unknown[] = [];
    const get = (name: string) => {
      const value = state.get(name);
      return value === undefined ? null : unwrap(value);
    };
    const summary = (data: unknown) => JSON.stringify(data).slice(0, 40);
    for (const [kind, name, number] of steps) {
      if (kind === 'get') seen.push(summary(get(name)));
      if (kind === 'add') state.put(name, wrap((Number(get(name)) || 0) + number));
      if (kind === 'put') state.put(name, wrap(VALUES[number % VALUES.length](number)));
      if (kind === 'expire') state.put(name, wrap(number), { ttlMs: 1 + number });
      if (kind === 'keep') state.put(name, wrap(number), { keepTtl: true });
      if (kind === 'delete') state.delete(name);
      if (kind === 'ttl') seen.push(state.ttlMs(name) ?? null);
      // biome-ignore lint/suspicious/noExplicitAny: reason: as above
      if (kind === 'list') seen.push(state.list().map(({ key, value }: any) => [key, summary(unwrap(value))]));
      // The result of `get` is a copy, so this must have no effect.
      if (kind === 'mutate') Object.assign(Object(get(name)), { n: 'changed' });
      if (kind === 'refuse') throw refusal('NO', 'refused', wrap(seen));
      if (kind === 'timer') context.setTimer(name, number % 2 ? number : new Date(Date.now() + number));
      if (kind === 'cancel') context.cancelTimer(name);
      if (kind === 'send') context.send(ROUTES[number % 3], wrap([['add', name, number]]));
    }
    return seen;
  }
  return {
    state: 'store' as const,
    codec,
    apply: (state: unknown, command: unknown, context: unknown) =>
      wrap(interpret(state, unwrap(command) as Step[], context)),
    query: (state: unknown) => wrap(interpret(state, [['list', '', 0]], undefined)),
    onTimer: (state: unknown, { name }: { name: string }, context: unknown) =>
      void interpret(state, [['add', name, 100]], context),
  };
}

export const ROUTES = ['a', 'bb', 'é', 'ab', 'long'.repeat(40)];
/** The name 'b}x' under the routing key 'a' is the same entry as 'x' under 'a}b', which only raw bytes can address. */
const NAMES = ['x', 'b}x', 'balance', '', 'ü'];

const weighted = <T>(...pairs: [number, T][]): fc.Arbitrary<T> =>
  fc.oneof(...pairs.map(([weight, value]) => ({ weight, arbitrary: fc.constant(value) })));
const name = fc.constantFrom(...NAMES, 'x', 'x');
const route = fc.constantFrom(...ROUTES, 'a', 'a', 'a', 'bb');
const rare = ['keep', 'delete', 'ttl', 'list', 'mutate', 'refuse', 'timer', 'cancel', 'send'];
const kind = weighted(
  [8, 'get'],
  [8, 'add'],
  [3, 'put'],
  [2, 'expire'],
  ...rare.map((one): [number, string] => [1, one]),
);

const entry = fc.record({
  form: weighted([24, 'command'], [8, 'id'], [1, 'basic'], [1, 'brace'], [1, 'cut'], [1, 'kv']),
  route,
  steps: fc.array(fc.tuple(kind, name, fc.nat(20)), { minLength: 1, maxLength: 4 }),
  number: fc.nat(11),
});

export const stories = fc.record({
  codec: fc.constantFrom('json', ...Object.keys(codecsOf())),
  /** The machine reads these names first in every command, so that they are read ahead. */
  usual: fc.subarray(NAMES),
  rules: fc.constantFrom(1, 2, 3, 3),
  batches: fc.array(
    fc.record({
      elapsedMs: fc.nat(8),
      /** More keys expire at once than one command removes. */
      floods: weighted([15, false], [1, true]),
      restarts: weighted([15, false], [1, true]),
      entries: fc.array(entry, { maxLength: 80, size: 'max' }),
    }),
    { minLength: 3, maxLength: 8 },
  ),
});

export type Story = typeof stories extends fc.Arbitrary<infer Value> ? Value : never;

const marked = (command: Uint8Array): Uint8Array => Buffer.concat([sidecarPrefix(), command]);
/** Asks for all changes, with their revisions, as a watch would. */
export const historyAfter = (revision: number): Uint8Array => marked(encodeHistory(revision));

/** Returns the payloads of a batch that is applied at `logTimeMs`. */
export function payloadsOf({ codec, usual }: Story, batch: Story['batches'][number], logTimeMs: number): Uint8Array[] {
  const coding = codecsOf()[codec];
  const payloads = batch.entries.map(({ form, route, steps, number }) => {
    const program = coding.wrap([...usual.map((name) => ['get', name, 0]), ...steps]);
    const protocol = typedProtocol({ state: 'store', codec: coding.codec }, false, form !== 'basic');
    const command = protocol.encodeCommand(form === 'brace' ? 'a_b' : route, program);
    if (form === 'brace') command[command.indexOf('_'.charCodeAt(0))] = '}'.charCodeAt(0);
    if (form === 'cut') return command.subarray(0, number);
    const id = new Uint8Array(16).fill(number);
    if (form === 'id')
      return encodeRequest(id, new Uint8Array(8).fill(steps.length >> 2), 1 + number, command, number % 3).slice();
    if (form !== 'kv') return command;
    const key = Buffer.from(`{${route}}${steps[0][1]}`);
    const value = new Uint8Array(coding.codec.encode(coding.wrap(number)));
    const writes = [
      kv.put(key, value),
      kv.delete(key),
      encodeAtomic([], [item.put(key, value, calendar(START_MS + logTimeMs + number))]),
      encodeAtomic([], [item.put(parkedKey(0, key), value, 1 + number)]),
    ];
    return marked(writes[number % writes.length]);
  });
  if (!batch.floods) return payloads;
  // The parked keys expire last, and then reappear under names that the machine reads.
  const value = new Uint8Array(coding.codec.encode(coding.wrap(7)));
  const flood = Array.from({ length: 2100 }, (_, i) => item.put(Buffer.from(`f${i}`), value, 1));
  const parked = ROUTES.map((route) => item.put(parkedKey(0, Buffer.from(`{${route}}x`)), value, 1));
  return [...payloads, marked(encodeAtomic([], [...flood, ...parked]))];
}
