/** The shards of a store-backed machine, between which a test carries the messages by hand. */

import { groupOfKey } from '../../src/api/routing.ts';
import type { MachineOptions } from '../../src/api/state-machine.ts';
import { LATEST_RULES } from '../../src/base/rules.ts';
import type { Messaging } from '../../src/machine/messages/messaging.ts';
import { readRange } from '../../src/wire/kv/decode.ts';
import { encodeRange } from '../../src/wire/kv/encode.ts';
import { RANGE_COUNT, RESERVED_BYTES, sidecarPrefix } from '../../src/wire/kv/layout.ts';
import { encodeTrim, readOutcome } from '../../src/wire/kv/message-commands.ts';
import { type KeyRange, type Message, rangeOfKind, readMessage } from '../../src/wire/kv/message-format.ts';
import { RESERVED_FAILED } from '../../src/wire/kv/reserved-kinds.ts';
import { AppliedMachine } from './applied-machine.ts';

export const SHARDS = 2;

const keysOf = (shard: number): string[] =>
  Array.from({ length: 40 }, (_, i) => `k${i}`).filter((key) => groupOfKey(key, SHARDS) === shard);
/** Routing keys of shard 0, and one of shard 1. */
export const [ANN, ABE] = keysOf(0);
export const [BOB] = keysOf(1);

export const BACKLOG_BYTES = 2048;

/** Returns the machine with BACKLOG_BYTES as the limit of its backlog. */
export function withSmallBacklog<M extends { createMachine(options: MachineOptions): unknown }>(machine: M): M {
  const small = { backlogBytesMax: BACKLOG_BYTES };
  return { ...machine, createMachine: (options: MachineOptions) => machine.createMachine({ ...options, ...small }) };
}

export class MessageShard extends AppliedMachine {
  readonly shard: number;

  constructor(
    machine: ConstructorParameters<typeof AppliedMachine>[0],
    shard: number,
    shards = SHARDS,
    more = {},
    identity = {},
  ) {
    super(machine, { groupId: shard, shards, ...more }, identity);
    this.shard = shard;
  }

  withLatestRules(): this {
    this.raiseRules(LATEST_RULES);
    return this;
  }

  get messages(): Messaging {
    return this.machine.messages as Messaging;
  }

  answer(query: Uint8Array): Uint8Array {
    const bytes = Uint8Array.of(...query, ...new Uint8Array(-query.length & 7));
    this.applier.queries.run(bytes, new Int32Array(bytes.buffer), 0, query.length, Number.MAX_SAFE_INTEGER);
    return this.applier.queries.bytes.slice(0, this.applier.queries.length);
  }

  #range({ from, to }: KeyRange, flags = 0): ReturnType<typeof readRange> {
    return readRange(this.answer(Buffer.concat([sidecarPrefix(), encodeRange(from, to, 0, flags)])));
  }

  get revision(): number {
    return this.#range(rangeOfKind(RESERVED_FAILED), RANGE_COUNT).revision;
  }

  /** Returns the first page of the failed messages. */
  failed<Command>(): { id: Uint8Array; from: string; to: string; command: Command; code: unknown }[] {
    return this.#range(rangeOfKind(RESERVED_FAILED)).entries.map(({ key, value }) => {
      const returned = readMessage(value) as Message;
      const parts = [returned.to, returned.from, returned.body, returned.extra];
      const [from, to, command, code] = parts.map((part) => Buffer.from(part).toString());
      return { id: key.subarray(RESERVED_BYTES), from, to, command: JSON.parse(command), code: JSON.parse(code) };
    });
  }

  countJobs(queue: string): number {
    const from = Buffer.from(`\xffsynod\0queue\0${queue}\0job/`, 'latin1');
    return this.#range({ from, to: Uint8Array.of(...from, 0xff) }, RANGE_COUNT).count;
  }

  /** Returns the commands that deliver the pending messages to `target`. By default there is one for each message. */
  collect(target: number, bytesMax = 0): Uint8Array[] {
    return this.messages.outbox.collect(target, bytesMax, Number.POSITIVE_INFINITY);
  }

  run(command: Uint8Array): ReturnType<typeof readOutcome> {
    return readOutcome(this.apply(command)[0]);
  }

  /** Delivers and trims all pending messages to `target`. */
  relayTo(target: MessageShard): void {
    for (const command of this.collect(target.shard, 1 << 16)) {
      const { cursor, deferred } = target.run(command);
      this.run(encodeTrim(target.shard, cursor, deferred));
    }
  }
}
