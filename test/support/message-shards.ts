/** Two shards of a store-backed machine, between which a test carries the messages by hand. */

import { groupOfKey } from '../../src/api/routing.ts';
import type { MessageSource } from '../../src/machine/hosting/hosted-machine.ts';
import { encodeTrim, readOutcome } from '../../src/machine/kv/protocol/message-commands.ts';
import { AppliedMachine } from './applied-machine.ts';

export const SHARDS = 2;

const keysOf = (shard: number): string[] =>
  Array.from({ length: 40 }, (_, i) => `k${i}`).filter((key) => groupOfKey(key, SHARDS) === shard);
/** Routing keys of shard 0, and one of shard 1. */
export const [ANN, ABE] = keysOf(0);
export const [BOB] = keysOf(1);

export class MessageShard extends AppliedMachine {
  readonly shard: number;

  constructor(machine: ConstructorParameters<typeof AppliedMachine>[0], shard: number) {
    super(machine, { groupId: shard, shards: SHARDS });
    this.shard = shard;
  }

  get messages(): MessageSource {
    return this.machine.messages as MessageSource;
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
    for (const command of this.collect(target.shard, 1 << 16))
      this.run(encodeTrim(target.shard, target.run(command).cursor));
  }
}
