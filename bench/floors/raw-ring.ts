/**
 * A single-threaded baseline for the engine's data path, without Paxos or a log. Each command is written to one ring
 * buffer per replica. Batches of commands are then read from each ring and applied to that replica's state machine.
 * @hot
 */

import type { StateMachine } from '../../src/api/state-machine.ts';
import { align } from '../../src/base/bits.ts';
import { BATCH_COMMANDS_MAX } from '../../src/base/limits.ts';
import type { EncodedCommands } from '../../src/cli/load/command-table.ts';
import { emptyCommand, emptyReply, GatheredCommands, ReplyRun } from '../../src/machine/command-batch.ts';
import { COMMAND_HEADER_BYTES, RECORD_ALIGNMENT, REPLY_HEADER_BYTES, TYPE_COMMAND } from '../../src/rings/layout.ts';
import { createRing, RingConsumer, RingProducer } from '../../src/rings/ring.ts';
import { KV_OK } from '../../src/wire/kv/single-key.ts';

const RING_BYTES_MIN = 1 << 16;
/** The number of commands, one full batch, that are written to the ring buffers before they are read and applied. */
const TURN_COMMANDS = BATCH_COMMANDS_MAX;

export class RawRing {
  readonly #producers: readonly RingProducer[];
  readonly #consumers: readonly RingConsumer[];
  readonly #machines: readonly StateMachine[];
  readonly #table: EncodedCommands;
  readonly #batch = new GatheredCommands();
  readonly #replies = new ReplyRun();
  readonly #command = emptyCommand();
  readonly #reply = emptyReply(this.#replies.bytes);
  /** The number of commands for which the first replica's state machine returned a status other than OK. */
  refused = 0;
  #replyHash = 0;

  constructor(machines: readonly StateMachine[], table: EncodedCommands) {
    const turnBytes = TURN_COMMANDS * (COMMAND_HEADER_BYTES + table.payloadBytes);
    const rings = machines.map(() => createRing(Math.max(RING_BYTES_MIN, 2 ** Math.ceil(Math.log2(2 * turnBytes)))));
    this.#machines = machines;
    this.#table = table;
    this.#producers = rings.map((ring) => new RingProducer(ring));
    this.#consumers = rings.map((ring) => new RingConsumer(ring));
    this.#batch.lengths.fill(table.payloadBytes);
  }

  /** A hash of all replies so far. */
  get hash(): number {
    return this.#replyHash;
  }

  /**
   * Passes at least `count` commands through every replica's ring buffer and state machine, and returns the actual
   * number.
   */
  run(count: number): number {
    let done = 0;
    while (done < count) {
      this.#publish();
      for (let ring = 0; ring < this.#consumers.length; ring++) this.#apply(ring);
      done += TURN_COMMANDS;
    }
    return done;
  }

  #publish(): void {
    const size = COMMAND_HEADER_BYTES + this.#table.payloadBytes;
    for (let count = 0; count < TURN_COMMANDS; count++) {
      this.#table.next();
      for (let ring = 0; ring < this.#producers.length; ring++) {
        const producer = this.#producers[ring];
        const offset = producer.claim(size, TYPE_COMMAND);
        this.#table.write(producer.words, (offset + COMMAND_HEADER_BYTES) >> 2);
      }
    }
    for (let ring = 0; ring < this.#producers.length; ring++) this.#producers[ring].publish();
  }

  #apply(ring: number): void {
    const consumer = this.#consumers[ring];
    const batch = this.#batch;
    batch.bytes = consumer.bytes;
    batch.words = consumer.words;
    batch.count = 0;
    for (let offset = consumer.next(); offset >= 0; offset = consumer.next())
      batch.offsets[batch.count++] = offset + COMMAND_HEADER_BYTES;
    this.#replies.clear();
    const machine = this.#machines[ring];
    if (machine.applyBatch === undefined) this.#applyEach(machine);
    else machine.applyBatch(batch, this.#replies);
    consumer.release();
    if (ring === 0) this.#learn();
  }

  #applyEach(machine: StateMachine): void {
    const { bytes, words, offsets, count } = this.#batch;
    const command = this.#command;
    command.bytes = bytes;
    command.words = words;
    command.length = this.#table.payloadBytes;
    for (let n = 0; n < count; n++) {
      command.offset = offsets[n];
      this.#reply.offset = this.#replies.offset;
      machine.apply(command, this.#reply);
      this.#replies.end(this.#reply.length);
    }
  }

  #learn(): void {
    const { bytes, words, count } = this.#replies;
    for (let n = 0, at = 0; n < count; n++) {
      const size = words[at >> 2];
      const status = words[(at + REPLY_HEADER_BYTES) >> 2];
      this.#table.learn(0, bytes, at + REPLY_HEADER_BYTES);
      if (status !== KV_OK) this.refused++;
      this.#replyHash = Math.imul(this.#replyHash ^ status ^ size, 31);
      at += align(size, RECORD_ALIGNMENT);
    }
  }
}
