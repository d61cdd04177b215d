/**
 * Loads a copy of the compiled Paxos core in which each private field `#name` is renamed to `_name`, so that a whole
 * replica can be saved as numbers and restored. The copy of dist/src/{base,paxos} is otherwise the code that ships.
 *
 *   Replica ─ state ─ window ─ voteBallot[0..slots) …      every reachable number, boolean and typed array element
 *           └ _proposer ─ _attempt, _ledger ─ …            becomes a "cell"; a saved state is the list of all cells
 */
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import type { Replica } from '../../../src/paxos/replica.ts';
import type { ReplicaOptions } from '../../../src/paxos/replica-state.ts';

const COMPILED = fileURLToPath(new URL('../../../src/', import.meta.url));
const PRIVATE_NAME = /#(?=[A-Za-z])/g;
/** Fields that are not saved. They are constant after construction, except the outbox, which is empty between calls. */
const NO_STATE = new Set(['configuration', 'timing', 'sameValue', 'outbox', '_prng', 'onUnquiesced']);

export type ReplicaClass = new (options: ReplicaOptions) => Replica;

/** Loads a fresh `Replica` class with accessible private fields from the current build output. */
export async function openReplicaClass(): Promise<ReplicaClass> {
  const folder = mkdtempSync(join(tmpdir(), 'synod-open-core-'));
  try {
    writeFileSync(join(folder, 'package.json'), '{"type":"module"}');
    for (const part of ['base', 'paxos']) {
      cpSync(join(COMPILED, part), join(folder, part), { recursive: true });
    }
    for (const name of readdirSync(join(folder, 'paxos'))) {
      const path = join(folder, 'paxos', name);
      writeFileSync(path, readFileSync(path, 'utf8').replace(PRIVATE_NAME, '_'));
    }
    const module = (await import(pathToFileURL(join(folder, 'paxos/replica.js')).href)) as { Replica: ReplicaClass };
    return module.Replica;
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

type Numbers = Record<string | number, number | boolean | string>;

interface Cell {
  holder: Numbers;
  key: string | number;
  /** The names of the class and the field that hold this value. */
  names: readonly string[];
}

/** The strings that replicas have held, such as voting states. A string is saved as its index. */
const NAMES: string[] = [];

function toNumber(value: string): number {
  return NAMES.includes(value) ? NAMES.indexOf(value) : NAMES.push(value) - 1;
}

/** Saves and restores the whole state of a replica as an array of numbers. */
export class Cells {
  readonly load: (saved: Float64Array) => void;
  readonly #store: (saved: Float64Array) => void;
  readonly #cells: Cell[] = [];
  readonly #seen = new Set<object>();
  readonly #limits: ReadonlyMap<number, number>;

  /** `limits` maps the length of a typed array to the number of its leading elements that the scenario uses. */
  constructor(replica: Replica, limits: ReadonlyMap<number, number>) {
    this.#limits = limits;
    this.#collect(replica);
    this.#store = this.#compile((field, saved, type) => `${saved} = ${type === 'string' ? 'toNumber' : '+'}(${field})`);
    this.load = this.#compile((field, saved, type) =>
      type === 'string' ? `${field} = NAMES[${saved}]` : `${field} = ${saved}${type === 'boolean' ? ' === 1' : ''}`,
    );
  }

  #collect(holder: object, outer: readonly string[] = []): void {
    if (this.#seen.has(holder)) return;
    this.#seen.add(holder);
    for (const key of Object.keys(holder)) {
      if (NO_STATE.has(key)) continue;
      const value = (holder as Record<string, unknown>)[key];
      const names = Array.isArray(holder) ? outer : [holder.constructor.name, key];
      if (typeof value === 'number' || typeof value === 'boolean' || typeof value === 'string') {
        this.#cells.push({ holder: holder as Numbers, key, names });
      } else if (ArrayBuffer.isView(value)) this.#collectArray(value as unknown as Numbers, names);
      else if (typeof value === 'object' && value !== null) this.#collect(value, names);
      else throw new Error(`a replica remembers something that cannot be copied: ${key}`);
    }
  }

  #collectArray(holder: Numbers, names: readonly string[]): void {
    const length = holder['length'] as number;
    const limit = this.#limits.get(length) ?? length;
    for (let key = 0; key < limit; key++) this.#cells.push({ holder, key, names });
  }

  /** Generates one statement per cell, because a loop over holders of all shapes takes most of a search's time. */
  #compile(statement: (field: string, saved: string, type: string) => string): (saved: Float64Array) => void {
    const holders = [...new Set(this.#cells.map(({ holder }) => holder))];
    const lines = this.#cells.map(({ holder, key }, index) =>
      statement(`h${holders.indexOf(holder)}[${JSON.stringify(key)}]`, `saved[${index}]`, typeof holder[key]),
    );
    const names = ['NAMES', 'toNumber', ...holders.map((_, index) => `h${index}`)];
    return new Function(...names, `'use strict'; return (saved) => {${lines.join(';')}}`)(NAMES, toNumber, ...holders);
  }

  save(): Float64Array {
    const saved = new Float64Array(this.#cells.length);
    this.#store(saved);
    return saved;
  }

  get count(): number {
    return this.#cells.length;
  }

  /** Returns the indexes of the saved values that `isWanted` selects by the names of their class and field. */
  indexesOf(isWanted: (names: readonly string[]) => boolean): Int32Array {
    return Int32Array.from(this.#cells.flatMap(({ names }, index) => (isWanted(names) ? [index] : [])));
  }
}
