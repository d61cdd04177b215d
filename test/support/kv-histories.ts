/**
 * Plays histories of commands on a kv machine, and notes everything that another replica could observe. The fixture
 * `kv-histories-4250dadc.br` holds these notes for the C++ machine of release 0.12, so the streams must never change.
 */

import { createHash } from 'node:crypto';
import * as fc from 'fast-check';
import { Prng } from '../../src/base/prng.ts';
import { RULES_07 } from '../../src/base/rules.ts';
import { GatheredCommands, ReplyRun } from '../../src/machine/command-batch.ts';
import type { HostedMachine, HostedStore } from '../../src/machine/hosted-machine.ts';
import type { Applier } from '../../src/replica/apply/applier.ts';
import type { SessionTable } from '../../src/replica/apply/session-table.ts';
import { COMMAND_HEADER_BYTES, REPLY_HEADER_BYTES } from '../../src/rings/layout.ts';
import { readInfo } from '../../src/wire/kv/decode.ts';
import {
  encodeAtomic,
  encodeChanges,
  encodeHistory,
  encodeInfo,
  encodeRange,
  encodeUpgrade,
  item,
} from '../../src/wire/kv/encode.ts';
import { RANGE_KEYS } from '../../src/wire/kv/layout.ts';
import { KV_GET, kv } from '../../src/wire/kv/single-key.ts';
import { BatchWriter } from './batch-writer.ts';
import { encodePuts } from './encode-puts.ts';
import { batch, latestCommands } from './kv-commands.ts';
import { MachineCalls } from './machine-calls.ts';
import { runSteps } from './run-steps.ts';

export type Step =
  | { kind: 'apply'; commands: readonly Uint8Array[]; elapsedMs: number }
  /** Restores the machine from an image that is read while `commands` are applied. */
  | { kind: 'restore'; commands: readonly Uint8Array[] }
  | { kind: 'calendar'; unixMs: number }
  | { kind: 'rules'; rules: number }
  | { kind: 'observe' };

export interface Engine {
  createMachine(): HostedMachine;
  Applier: typeof Applier;
  SessionTable: typeof SessionTable;
}

export interface Notes {
  /** One line for each step. */
  lines: string[];
  /** `storeBytes` at each observation. */
  bytes: number[];
}

/** `firstVersionSteps` lists the steps that have taken an image at kv version 1, when the recorded machine wrote a dump. */
export type Played = Notes & { firstVersionSteps: number[] };

export interface Recording {
  scripts: (Notes & { steps: Step[] })[];
  streams: Record<string, Notes>;
}

function hashOf(parts: Iterable<Uint8Array>): string {
  const hash = createHash('sha256');
  for (const part of parts) hash.update(`${part.length}:`).update(part);
  return hash.digest('hex').slice(0, 12);
}

const MALFORMED = new Uint8Array(8);
const ENDS = [new Uint8Array(), Buffer.from('key-2'), Buffer.from('k\0')];
const QUERIES = [
  ...['key-1', 'key-2', 'key-7', 'key-14', 'key-40', 'none'].map((key) => Uint8Array.from(kv.get(key))),
  ...[encodeHistory(0), encodeHistory(3, 1), encodeAtomic([], [item.first(ENDS[0], ENDS[0]), item.inspect(ENDS[1])])],
  ...ENDS.flatMap((from) =>
    ENDS.flatMap((to) => [
      ...[0, 1, 2, 4, 5, 8].map((flags) => encodeRange(from, to, 3 * flags, flags)),
      encodeChanges(3, 1, [{ from, to }], to.length > 2 ? RANGE_KEYS : 0),
    ]),
  ),
];

const memory = new Uint8Array(new SharedArrayBuffer(1 << 23));
const [gathered, replies] = [new GatheredCommands(), new ReplyRun()];

/**
 * One machine gets whole slots from an applier, which yields the digests. A second one gets each command alone, and
 * yields the replies.
 */
class Player {
  readonly notes: Played = { lines: [], bytes: [], firstVersionSteps: [] };
  readonly #machines: HostedMachine[];
  readonly #calls: MachineCalls;
  readonly #applier: Applier;
  readonly #value = new BatchWriter();
  readonly #session: number;
  #slot = 0;
  #number = 1;
  #nowMs = 1;

  constructor(engine: Engine) {
    const sessions = new engine.SessionTable();
    this.#machines = [engine.createMachine(), engine.createMachine()];
    this.#calls = new MachineCalls(this.#machines[0]);
    this.#applier = new engine.Applier(this.#machines[0], sessions);
    // The recorded images from before the first upgrade contain the padding of the commands.
    this.#value.bytes = memory.fill(0);
    this.#value.words = new Int32Array(memory.buffer);
    this.#value.begin(0).openSession(1, 0);
    this.#send();
    this.#session = sessions.findByNonce(1, 0);
  }

  play(step: Step): string {
    if (step.kind === 'apply') return this.#apply(step.commands, step.elapsedMs);
    if ((step.kind === 'restore' || step.kind === 'observe') && this.#isFirstVersion)
      this.notes.firstVersionSteps.push(this.notes.lines.length);
    if (step.kind === 'restore') return this.#restore(step.commands);
    if (step.kind === 'observe') return this.#observe();
    if (step.kind === 'rules') this.#applier.version.rules = step.rules;
    else for (const machine of this.#machines) machine.setCalendar?.(step.unixMs, this.#nowMs);
    return step.kind;
  }

  get #isFirstVersion(): boolean {
    return readInfo(this.#calls.query(encodeInfo(), this.#nowMs)).version === 1;
  }

  #send(): void {
    const { bytes, words, offset, length } = this.#value;
    this.#applier.applyValue(bytes, words, offset, length, this.#slot++);
  }

  #apply(commands: readonly Uint8Array[], elapsedMs: number): string {
    const value = this.#value;
    const [machine, single] = this.#machines;
    const logTimeMs = (this.#nowMs += elapsedMs);
    value.begin(logTimeMs);
    single.elapse(logTimeMs);
    const { bytes, words } = value;
    Object.assign(gathered, { bytes, words, logTimeMs, count: 1, rules: this.#applier.version.rules });
    const answers = commands.map((command) => {
      gathered.offsets[0] = value.offset + value.length + COMMAND_HEADER_BYTES;
      gathered.lengths[0] = command.length;
      value.command(this.#session, this.#number++, command);
      replies.clear();
      single.applyBatch?.(gathered, replies);
      return replies.bytes.slice(REPLY_HEADER_BYTES, replies.words[0]);
    });
    this.#send();
    const { digest, commands: count } = this.#applier;
    const keys = machine.store?.storeKeys();
    return `replies ${hashOf(answers)}, digest ${digest}, ${count} commands, ${keys} keys, due ${machine.dueMs()}`;
  }

  #restore(commands: readonly Uint8Array[]): string {
    const readers = this.#machines.map((machine) => machine.snapshot()[Symbol.iterator]());
    const heads = readers.map((reader) => reader.next().value.slice());
    const applied = this.#apply(commands, 1);
    const images = readers.map((reader, n) => [
      heads[n],
      ...Array.from({ [Symbol.iterator]: () => reader }, (chunk) => chunk.slice()),
    ]);
    for (const [n, machine] of this.#machines.entries()) runSteps(machine.restore(images[n]) ?? []);
    return `${applied}, images ${images.map(hashOf).join(' ')}`;
  }

  #observe(): string {
    // At version 1, the recorded machine rejected every query but a get. Queries are not logged, so that could change.
    const isFirst = this.#isFirstVersion;
    const query = (bytes: Uint8Array): Uint8Array =>
      this.#calls.query(isFirst && bytes[0] !== KV_GET ? MALFORMED : bytes, this.#nowMs);
    const info = query(encodeInfo());
    const revision = Buffer.from(info).readInt32LE(8);
    const recent = [1, 40, 3000, 100_000].map((back) => encodeHistory(Math.max(0, revision - back)));
    const images = this.#machines.map((machine) => hashOf(machine.snapshot()));
    this.notes.bytes.push((this.#machines[0].store as HostedStore).storeBytes());
    return `answers ${hashOf([info, ...[...QUERIES, ...recent].map(query)])}, images ${images.join(' ')}`;
  }
}

export function play(engine: Engine, steps: Iterable<Step>): Played {
  const player = new Player(engine);
  for (const step of steps) player.notes.lines.push(player.play(step));
  return player.notes;
}

const apply = (commands: readonly Uint8Array[], elapsedMs = 1): Step => ({ kind: 'apply', commands, elapsedMs });
const OBSERVE: Step = { kind: 'observe' };

/** Short histories of versions 1 and 2, and of the upgrades to versions 3 and 4. */
export const earlyScripts = fc
  .tuple(fc.array(batch, { maxLength: 12 }), fc.nat(12))
  .map(([batches, at]): Step[] => [
    ...batches.flatMap(({ commands, elapsedMs }, n): Step[] => [
      ...(n === at ? [{ kind: 'restore' as const, commands }] : []),
      apply(commands, elapsedMs),
    ]),
    OBSERVE,
  ]);
export const latestScripts = fc
  .tuple(fc.array(latestCommands, { minLength: 6, maxLength: 8 }), fc.constantFrom(2, 3, 5), fc.nat(8))
  .map(([batches, raisedAt, routedAt]): Step[] => [
    ...batches.flatMap((commands, n): Step[] => [
      ...(n < 2 ? [apply([encodeUpgrade(2 + n)], 0)] : []),
      ...(n === raisedAt ? [apply([encodeUpgrade(4)], 0)] : []),
      ...(n === routedAt ? [{ kind: 'rules' as const, rules: RULES_07 }] : []),
      ...(n === 4 ? [{ kind: 'restore' as const, commands }, OBSERVE] : []),
      { kind: 'calendar', unixMs: 13 * n + 1 },
      apply(commands, 3 * n),
    ]),
    OBSERVE,
  ]);

function* rounds(count: number, size: number, commandOf: (round: number, n: number) => Uint8Array): Generator<Step> {
  for (let round = 0; round < count; round++) {
    const commands = Array.from({ length: size }, (_, n) => Uint8Array.from(commandOf(round, n)));
    yield round % 10 === 7 ? { kind: 'restore', commands } : apply(commands);
  }
  yield OBSERVE;
}

/** Many of the values' bytes would form NaNs if they were read as doubles. */
function* bulkWrites(keys: number, sizeMax: number, slots: number): Generator<Step> {
  const random = new Prng(keys);
  const noise = Uint8Array.from(
    { length: 1 << 14 },
    () => [0xff, 0x7f, 0xf0, 0xf4, 0x80, 0, 1, 65][random.range(0, 8)],
  );
  const entry = (): [string, Uint8Array] => {
    const [n, from] = [random.range(0, keys), random.range(0, 8000)];
    const size = random.chance(0.02) ? random.range(0, sizeMax) : ((n * 31) % sizeMax) + random.range(0, 4);
    return [`${n % 5 === 0 ? '{' : ''}${n}${'k'.repeat(n % 9)}`, noise.subarray(from, from + size)];
  };
  const command = (): Uint8Array => {
    const choice = random.range(0, 100);
    if (choice < 3) return encodePuts(Array.from({ length: random.range(1, 257) }, entry));
    if (choice < 5) return Uint8Array.from(kv.delete(entry()[0]));
    if (choice < 8) return Uint8Array.from(kv.increment(`n${random.range(0, keys)}`, random.range(0, 9)));
    if (choice < 10) return Uint8Array.from(kv.compareAndSwap(entry()[0], 0, entry()[1]));
    return Uint8Array.from(kv.put(...entry(), choice < 13 ? random.range(1, 30) : undefined));
  };
  yield apply([encodeUpgrade(4)]);
  for (let slot = 1; slot <= slots; slot++) {
    const commands = Array.from({ length: random.range(1, 150) }, command);
    yield slot === slots >> 1 ? { kind: 'restore', commands } : apply(commands);
    if (slot % (slots >> 2) === 0) yield OBSERVE;
  }
}

/** Long histories, which reach what short scripts do not. */
export const STREAMS: Record<string, () => Generator<Step>> = {
  'the table grows and is rebuilt before the first upgrade': () =>
    rounds(40, 1000, (round, n) => {
      const name = `key-${(round * 400 + n * 7) % 9000}`;
      return n % 5 === 0 ? kv.delete(name) : kv.put(name, new Uint8Array((n * 13) % 90), n % 11 === 0 ? 3 : 0);
    }),
  *'the history overflows, keys expire and images span many chunks'() {
    yield apply([Uint8Array.from(kv.put('before', 'the upgrade', 9)), encodeUpgrade()]);
    yield* rounds(30, 300, (round, n) => {
      const name = `key-${(round * 97 + n * 7) % 1500}`;
      return n % 5 === 0 ? kv.delete(name) : kv.put(name, new Uint8Array((n * 37) % 1500), n % 3 ? 0 : 1 + (n % 9));
    });
  },
  *'thousands of keys are renewed, and expire in the same millisecond'() {
    const random = new Prng(5);
    yield apply([encodeUpgrade(4)]);
    yield* rounds(40, 2500, (round, n) => {
      const name = `key-${random.range(0, 30_000).toString(n % 2 ? 16 : 10)}`;
      if (n % 9 === 0) return kv.delete(name);
      return kv.put(name, new Uint8Array(random.range(0, 70)), [3, 42 - round, random.range(0, 60)][round % 3]);
    });
    for (let slot = 0; slot < 70; slot++) yield apply([]);
    yield OBSERVE;
  },
  *'a reply is longer than 32 bits can say'() {
    yield apply([encodeUpgrade(), Uint8Array.from(kv.put('long', new Uint8Array(2 ** 19 - 16)))]);
    yield apply([encodeAtomic([], new Array(2 ** 13).fill(item.get(Buffer.from('long'))))]);
    yield OBSERVE;
  },
  'bulk writes to few keys': () => bulkWrites(300, 40, 200),
  'bulk writes to many keys': () => bulkWrites(30_000, 100, 200),
  'bulk writes of long values': () => bulkWrites(500, 3000, 40),
  *'the history passes its first GiB'() {
    const puts = Array.from({ length: 60 }, (_, n) =>
      Uint8Array.from(kv.put(`key-${n % 7}`, new Uint8Array(65_003).fill(n))),
    );
    yield apply([encodeUpgrade(4)]);
    for (let slot = 1; slot <= 280; slot++) yield* slot > 274 ? [apply(puts), OBSERVE] : [apply(puts)];
  },
};
