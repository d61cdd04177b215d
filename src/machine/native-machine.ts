/**
 * A state machine in native code (native/include/synod_machine.h) as the engine sees every other one: commands go there in batches, and replies are
 * written where the engine reads them.
 *
 * @hot
 */

import type { Command, CommandBatch, Replies, Reply, StateMachine } from '../api/state-machine.ts';
import { assert } from '../base/assert.ts';
import { BATCH_COMMANDS_MAX } from '../base/limits.ts';
import type { MachineBinding, NativeMachineState } from '../platform/addon/binding.ts';
import {
  QUERY_ANSWER_MAX,
  QUERY_END,
  QUERY_REPLY_END,
  REPLY_HEADER_BYTES,
  REPLY_OK,
  REPLY_SIZE_WORD,
  REPLY_STATUS_WORD,
} from '../platform/memory/layout.ts';
import { GatheredCommands, ReplyRun } from './command-batch.ts';

/** Bytes of a chunk of an image: SYNOD_CHUNK_BYTES_MAX. */
const CHUNK_BYTES = 1 << 21;
/** What `restore` says while it has more to do: SYNOD_MORE. */
const MORE = 1;
const NOTHING = new Uint8Array(0);
/** Memory for chunks is used again: with a new one for each image, thousands of small groups keep the garbage collector running. */
const idleChunks: Uint8Array[] = [];

/** Indices into `#numbers`, which the addon shares. */
const LOG_TIME = 0;
const RESULT = 1;
const OFFSET = 2;
const DUE = 3;
const DIGEST = 4;
const RUNS = 5;
const SHARE = 6;
const NUMBERS = 7;

/** Serves the single commands of all machines in this thread. */
let single: { batch: GatheredCommands; replies: ReplyRun } | undefined;

export class NativeMachine implements StateMachine {
  readonly contract = 2;
  readonly #addon: MachineBinding;
  readonly #state: NativeMachineState;
  readonly #numbers = new Float64Array(NUMBERS);
  /** Whose memory the addon knows. */
  #batch: CommandBatch | undefined;
  #replies: Replies | undefined;

  /** The image that was begun last. */
  #image = 0;

  constructor(addon: MachineBinding, state: NativeMachineState) {
    this.#addon = addon;
    this.#state = state;
    this.#numbers[DUE] = Number.POSITIVE_INFINITY;
  }

  /** As of the last commands. */
  memoryShare(): number {
    return this.#numbers[SHARE];
  }

  /** Lets application threads read the states that `publish` announces; see engine/calls/local-reads. */
  share(windowId: Int32Array): void {
    this.#addon.machineShare(this.#state, windowId);
  }

  /** Must be called after each slot, before any of its replies leaves the worker. */
  publish(appliedSlots: number, logTimeMs: number): void {
    this.#addon.machinePublish(this.#state, appliedSlots, logTimeMs);
  }

  dueMs(): number {
    return this.#numbers[DUE];
  }

  elapse(logTimeMs: number): void {
    if (logTimeMs >= this.#numbers[DUE]) this.#numbers[DUE] = this.#addon.machineElapse(this.#state, logTimeMs);
  }

  applyBatch(batch: CommandBatch, replies: Replies): void {
    if (batch !== this.#batch || replies !== this.#replies) this.#bind(batch, replies);
    this.#numbers[LOG_TIME] = batch.logTimeMs;
    const count = this.#addon.machineApply(this.#state, batch.bytes, batch.count, replies.offset);
    replies.endMany(count, this.#numbers[OFFSET]);
    if (this.#numbers[RESULT] !== 0) throw failure('apply', this.#numbers[RESULT]);
  }

  /** Before `applyRuns`: the sessions' ids and last numbers, which the addon reads and moves, room for runs, and how commands of another machine begin. */
  bindSessions(ids: Int32Array, last: Float64Array, runs: Int32Array, mark: Uint8Array): void {
    this.#addon.machineBindSessions(this.#state, ids, last, runs, mark);
  }

  /** Applies the commands of a value that follow each other from byte `from` on; returns where it stopped. */
  applyRuns(batch: CommandBatch, replies: Replies, from: number, end: number, digest: number): number {
    if (batch !== this.#batch || replies !== this.#replies) this.#bind(batch, replies);
    const numbers = this.#numbers;
    numbers[LOG_TIME] = batch.logTimeMs;
    numbers[DIGEST] = digest;
    const next = this.#addon.machineApplyRuns(this.#state, batch.bytes, from, end);
    if (numbers[RESULT] !== 0) throw failure('apply', numbers[RESULT]);
    return next;
  }

  /** `digest` of the last `applyRuns`, with its replies. */
  get digest(): number {
    return this.#numbers[DIGEST];
  }

  /** Runs that it gave. */
  get runs(): number {
    return this.#numbers[RUNS];
  }

  #bind(batch: CommandBatch, replies: Replies): void {
    const { offsets, lengths, sessions, numbers } = batch;
    assert(offsets.length >= BATCH_COMMANDS_MAX, 'a batch has places for all its commands');
    this.#addon.machineBind(this.#state, offsets, lengths, sessions, numbers, replies.bytes, this.#numbers);
    this.#batch = batch;
    this.#replies = replies;
  }

  /** For whoever has one command: the engine has batches. */
  apply(command: Command, reply: Reply): void {
    single ??= { batch: new GatheredCommands(), replies: new ReplyRun() };
    const { batch, replies } = single;
    replies.clear();
    batch.take(command);
    this.applyBatch(batch, replies);
    const isWhole = replies.words[REPLY_STATUS_WORD] === REPLY_OK;
    const end = replies.words[REPLY_SIZE_WORD];
    reply.length = isWhole ? end - REPLY_HEADER_BYTES : reply.capacity + 1;
    if (isWhole) reply.bytes.set(replies.bytes.subarray(REPLY_HEADER_BYTES, end), reply.offset); // reason: not how the engine calls it
  }

  query(query: Command, reply: Reply): void {
    const { bytes, offset, length, logTimeMs } = query;
    const target = reply.offset === 0 ? reply.bytes : reply.bytes.subarray(reply.offset); // reason: the engine's begin at 0
    const result = this.#addon.machineQuery(this.#state, bytes, offset, length, logTimeMs, target, reply.capacity);
    if (result < 0) throw failure('query', result);
    reply.length = result;
  }

  /** Answers records of queries as far as all goes well, and moves `places` on; returns how many. `answer`: room for one. */
  queryRun(
    queries: Uint8Array,
    replies: Uint8Array,
    answer: Uint8Array,
    places: Int32Array,
    logTimeMs: number,
  ): number {
    assert(
      places[QUERY_END] <= queries.length && places[QUERY_REPLY_END] <= replies.length,
      'a run lies inside its memory',
    );
    assert(places[QUERY_ANSWER_MAX] <= answer.length, 'the longest answer has room');
    return this.#addon.machineQueryRun(this.#state, queries, replies, answer, places, logTimeMs);
  }

  /** The image begins now, not when its first chunk is asked for. */
  snapshot(): Iterable<Uint8Array> {
    const result = this.#addon.machineFreeze(this.#state);
    if (result !== 0) throw failure('freeze', result);
    this.#image += 1;
    return this.#chunks(this.#image);
  }

  *#chunks(image: number): Generator<Uint8Array> {
    const chunk = idleChunks.pop() ?? new Uint8Array(CHUNK_BYTES);
    try {
      for (;;) {
        assert(image === this.#image, 'an image is read before the next one begins');
        const length = this.#addon.machineRead(this.#state, chunk);
        if (length < 0) throw failure('read', length);
        if (length === 0) return;
        yield chunk.subarray(0, length); // reason: snapshots are not on the hot path
      }
    } finally {
      idleChunks.push(chunk);
      if (image === this.#image) this.#addon.machineThaw(this.#state);
    }
  }

  snapshotBytesKept(): number {
    return this.#addon.machineKept(this.#state);
  }

  *restore(chunks: Iterable<Uint8Array>): Generator<void> {
    this.#check(this.#addon.machineRestore(this.#state));
    const image = chunks[Symbol.iterator]();
    for (let next = image.next(); next.done !== true; next = image.next()) {
      // Numbers in it stand at multiples of 8 from its begin.
      const isAligned = (next.value.byteOffset & 7) === 0;
      this.#check(this.#addon.machineRestore(this.#state, isAligned ? next.value : next.value.slice()));
      yield;
    }
    for (;;) {
      const result = this.#addon.machineRestore(this.#state, NOTHING);
      if (result !== MORE) this.#check(result);
      if (result === 0) break;
      yield;
    }
    this.#numbers[DUE] = this.#addon.machineElapse(this.#state, 0);
  }

  #check(result: number): void {
    if (result !== 0) throw failure('restore', result);
  }
}

function failure(call: string, result: number): Error {
  return new Error(`${call} of the native machine returned ${result}`);
}

/** Opens machines in native code for one replica of a group: 'kv', or a shared library by its path. Says why where that cannot be. */
export function nativeOpener(addon: MachineBinding | undefined, groupId: number, replicaIndex: number) {
  return (name: string): StateMachine | string => {
    if (addon === undefined) return 'it needs the native addon, which is not there or switched off';
    const state = addon.machineOpen(name, groupId, replicaIndex);
    return typeof state === 'string' ? state : new NativeMachine(addon, state);
  };
}
