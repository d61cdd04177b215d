/**
 * A state machine in values instead of bytes: what `defineMachine` makes, in the form that the engine loads.
 *
 *   command bytes ─ codec ─▶ apply(state, command, context) ─ codec ─▶ 0 │ reply                 what the codec cannot read: 1 │ a text, and no change
 */

import { type Codec, json } from '../api/codecs.ts';
import type { Command, MachineModule, Reply, StateMachine } from '../api/state-machine.ts';

export interface MachineDefinition<Command, Query, Reply, State> {
  /** Of commands, queries, replies and snapshots; `json` where nothing is said. A snapshot encodes the whole state at once. */
  // biome-ignore lint/suspicious/noExplicitAny: reason: one codec for values of several types
  codec?: Codec<any>;
  init(): State;
  /**
   * Changes the state and returns the reply. No clock, no randomness, no I/O but those of `context`.
   * A refusal is a reply: what is thrown here stops the shard, because half a change cannot be taken back.
   */
  apply(state: State, command: Command, context: ApplyContext): Reply;
  /** Changes nothing. What is thrown here fails this query alone. */
  query(state: State, query: Query, context: Pick<ApplyContext, 'logTimeMs'>): Reply;
}

/** The same on every replica. */
export interface ApplyContext {
  /** Never goes back; not a wall clock. */
  readonly logTimeMs: number;
  /** As `Math.random`. */
  random(): number;
}

export interface Machine<Command, Query, Reply, State = unknown> extends MachineModule {
  readonly definition: MachineDefinition<Command, Query, Reply, State>;
}

export const TYPED_OK = 0;
export const TYPED_REFUSED = 1;

/** Not what the codec says of it: that differs between versions of Node.js, and a replica whose replies differ is stopped. */
const UNREADABLE = new TextEncoder().encode(
  'The codec of the machine cannot read this command: write it with the same one.',
);

const IMAGE_CHUNK_BYTES = 1 << 18;

/**
 * A deterministic state machine in values instead of bytes; the default export of its module. TypeScript infers all types or none:
 * name the state as the fourth, or name none and annotate the parameters.
 */
// biome-ignore lint/suspicious/noExplicitAny: reason: a state that is not named may be anything
export function defineMachine<Command, Query, Reply, State = any>(
  definition: MachineDefinition<Command, Query, Reply, State>,
): Machine<Command, Query, Reply, State> {
  const createMachine = (): StateMachine =>
    new TypedMachine(definition as MachineDefinition<unknown, unknown, unknown, unknown>);
  return { definition, createMachine };
}

export class TypedMachine implements StateMachine {
  readonly #definition: MachineDefinition<unknown, unknown, unknown, unknown>;
  readonly #codec: Codec<unknown>;
  state: unknown;

  constructor(definition: MachineDefinition<unknown, unknown, unknown, unknown>) {
    this.#definition = definition;
    this.#codec = definition.codec ?? json;
    this.state = definition.init();
  }

  apply(command: Command, reply: Reply): void {
    let value: unknown;
    try {
      value = this.#decode(command);
    } catch {
      answer(reply, TYPED_REFUSED, UNREADABLE);
      return;
    }
    const random = randomOf(command);
    const { logTimeMs } = command;
    answer(reply, TYPED_OK, this.#codec.encode(this.#definition.apply(this.state, value, { logTimeMs, random })));
  }

  query(query: Command, reply: Reply): void {
    const { logTimeMs } = query;
    const answered = this.#definition.query(this.state, this.#decode(query), { logTimeMs });
    answer(reply, TYPED_OK, this.#codec.encode(answered));
  }

  #decode({ bytes, offset, length }: Command): unknown {
    return this.#codec.decode(bytes.slice(offset, offset + length));
  }

  snapshot(): Iterable<Uint8Array> {
    const image = this.#codec.encode(this.state);
    const count = Math.max(1, Math.ceil(image.length / IMAGE_CHUNK_BYTES));
    return Array.from({ length: count }, (_, i) => image.subarray(i * IMAGE_CHUNK_BYTES, (i + 1) * IMAGE_CHUNK_BYTES));
  }

  restore(chunks: Iterable<Uint8Array>): void {
    this.state = this.#codec.decode(new Uint8Array(Buffer.concat(Array.from(chunks, (chunk) => chunk.slice()))));
  }
}

function answer(reply: Reply, status: number, value: Uint8Array): void {
  reply.length = 1 + value.length;
  if (reply.length > reply.capacity) return;
  reply.bytes[reply.offset] = status;
  reply.bytes.set(value, reply.offset + 1);
}

/** Numbers from 0 up to 1 that follow from the command's name: mulberry32. */
function randomOf({ session, number, slot }: Command): () => number {
  let seed = Math.imul(session ^ 0x9e3779b9, 0x85ebca6b) ^ Math.imul(number | 0, 0xc2b2ae35) ^ slot;
  return () => {
    seed = (seed + 0x6d2b79f5) | 0;
    let mixed = Math.imul(seed ^ (seed >>> 15), 1 | seed);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
  };
}
