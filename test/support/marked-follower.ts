/** A follower's kv machine, which marks each slot when it arrives and applies it later, beside a leader's that is current. */

import { makeReplyMemory } from '../../src/machine/command-batch.ts';
import { KvMachine } from '../../src/machine/kv/machine.ts';
import { UnappliedSlots } from '../../src/machine/kv/unapplied-slots.ts';
import { Applier } from '../../src/replica/apply/applier.ts';
import { stampBatch } from '../../src/replica/apply/calendar-stamp.ts';
import { SessionTable } from '../../src/replica/apply/session-table.ts';
import { SlotMarker } from '../../src/replica/requests/slot-marker.ts';
import { KeyMarks } from '../../src/rings/key-marks.ts';
import { RECORD_HEADER_BYTES } from '../../src/rings/layout.ts';
import { createStatusBlock } from '../../src/rings/status-block.ts';
import { encodeUpgrade } from '../../src/wire/kv/encode.ts';
import { KV_VERSION_LATEST } from '../../src/wire/kv/layout.ts';
import { KV_GET } from '../../src/wire/kv/single-key.ts';
import { BatchWriter } from './batch-writer.ts';

/** The calendar time at log time 0. */
export const UNIX_MS = Date.UTC(2030, 0, 1);
const MEMORY = makeReplyMemory();
const batch = new BatchWriter();

/** Encodes a single-key command without an operand or a value. */
export function singleKey(op: number, key: Uint8Array, ttlMs = 0): Uint8Array {
  const bytes = new Uint8Array(8 + ((key.length + 3) & ~3));
  new Int32Array(bytes.buffer).set([op | (key.length << 8), ttlMs]);
  bytes.set(key, 8);
  return bytes;
}

export class MarkedFollower {
  logTimeMs = 1;
  applied = 0;
  readonly #sessions = new SessionTable();
  readonly #leader = new Applier(new KvMachine(), this.#sessions, MEMORY);
  readonly #follower = new Applier(new KvMachine(), new SessionTable(), MEMORY);
  readonly #marks = KeyMarks.of(createStatusBlock(true)) as KeyMarks;
  readonly #marker = new SlotMarker(this.#marks);
  readonly #log: Uint8Array[] = [];
  readonly #unapplied = new UnappliedSlots(this.#marks, {
    answer: this.#follower.queries.bytes,
    run: (bytes, words, length) => {
      this.#follower.queries.run(bytes, words, 0, length, 1 << 10);
      return this.applied;
    },
  });
  #number = 0;

  /** Starts with these commands applied. */
  constructor(...commands: Uint8Array[]) {
    batch.begin(0).openSession(1, 0);
    this.#receiveBatch();
    this.receive(encodeUpgrade(KV_VERSION_LATEST))
      .receiveTime(0)
      .receive(...commands)
      .apply();
  }

  get received(): number {
    return this.#log.length;
  }

  receive(...commands: Uint8Array[]): this {
    batch.begin(this.logTimeMs).words[(batch.offset >> 2) + 1] = 0;
    for (const command of commands) batch.command(this.#sessions.findByNonce(1, 0), ++this.#number, command);
    return this.#receiveBatch();
  }

  /** Receives an empty batch `laterMs` later, from a leader whose calendar is ahead by `aheadMs`. */
  receiveTime(laterMs: number, aheadMs = 0): this {
    this.logTimeMs += laterMs;
    const { length } = batch.begin(this.logTimeMs);
    stampBatch(batch.padding(RECORD_HEADER_BYTES).words, batch.offset, length, UNIX_MS + this.logTimeMs + aheadMs);
    return this.#receiveBatch();
  }

  #receiveBatch(): this {
    const { bytes, words, offset, length } = batch;
    this.#marker.markKeys(this.received, bytes, words, offset, length);
    this.#leader.applyValue(bytes, words, offset, length, this.received);
    this.#log.push(bytes.slice(offset, offset + length));
    return this;
  }

  /** Another thread can read the new state before the worker has described it, which `describes: false` stands for. */
  apply(count = this.received, describes = true): this {
    for (const value of this.#log.slice(this.applied, this.applied + count))
      this.#follower.applyValue(value, new Int32Array(value.buffer), 0, value.length, this.applied++);
    if (describes) this.#marker.describe(this.#follower, this.applied);
    return this;
  }

  /** True if the follower may answer this query now, under a grant with this floor. */
  mayAnswer(query: Uint8Array, floor = 0): boolean {
    return this.#unapplied.indexFor(query, 0, query.length, floor, this.applied) <= this.applied;
  }

  mayGet(key: Uint8Array, floor = 0): boolean {
    return this.mayAnswer(singleKey(KV_GET, key), floor);
  }

  /** True if the follower and the leader have the same answer to a get. */
  isCurrent(key: Uint8Array): boolean {
    const query = singleKey(KV_GET, key);
    const [own, current] = [this.#follower, this.#leader].map((applier) => {
      applier.queries.run(query, new Int32Array(query.buffer), 0, query.length, 1 << 10);
      return applier.queries.bytes.subarray(0, applier.queries.length).join();
    });
    return own === current;
  }
}
