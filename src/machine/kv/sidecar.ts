/**
 * Runs a kv machine beside a user's machine, so that the same cluster also offers keys, locks and queues. Commands and
 * queries for kv begin with a 16-byte mark, and all others reach the user's machine unchanged.
 *
 * The kv machine is created by the first marked command, unless the user's machine is store-backed or was added to kv
 * data. Until then, replies and images are those of the user's machine alone, so older clusters open unchanged.
 *
 *   payload   mark │ kv command          image with a kv machine:   mark │ kv chunks │ the user's chunks
 * @hot
 */
import type { Command, CommandBatch, MachineOptions, Replies, Reply, StateMachine } from '../../api/state-machine.ts';
import { createMachine as createKv } from './builtin.ts';
import { KvMachine } from './machine.ts';
import { BESIDE_MARK_BYTES, besideMark } from './protocol/layout.ts';

const MARK = new Int32Array(besideMark().buffer);

/** Opcodes of kv commands are below this. JSON, `structured` and keyed commands begin with a higher byte. */
const KV_OPCODES_END = 0x20;

/** A store-backed machine keeps its state in the kv machine. */
type OwnMachine = StateMachine & { attachStore?(kv: StateMachine): void };

export class KvSidecar implements StateMachine {
  readonly own: StateMachine;
  readonly mark = new Uint8Array(MARK.buffer);
  readonly usesCalendar: boolean;
  declared: StateMachine['declared'];
  #kv: StateMachine | undefined;
  /** The kv machine of a store-backed machine, which lasts across restores. */
  readonly #store: StateMachine | undefined;
  /** The cluster ran kv alone at first, so older commands and images have no mark. */
  readonly #beganAsKv: boolean;
  prefetch?: NonNullable<StateMachine['prefetch']>;
  applyBatch?: NonNullable<StateMachine['applyBatch']>;

  readonly #hasTime: boolean;

  constructor(own: OwnMachine, options: MachineOptions = { groupId: 0, replicaIndex: 0 }, beganAsKv = false) {
    this.own = own;
    this.usesCalendar = own.usesCalendar === true;
    this.#beganAsKv = beganAsKv;
    if (own.attachStore !== undefined) {
      this.#store = createKv(options);
      own.attachStore(this.#store);
    }
    this.#kv = this.#store ?? (beganAsKv ? new KvMachine() : undefined);
    this.#hasTime = hearsOfTime(own);
    if (own.contract === 2 && own.applyBatch !== undefined)
      this.applyBatch = (batch, replies) => this.#applyBatch(batch, replies);
    if (own.prefetch !== undefined) this.prefetch = (words, payloads, count) => this.#announce(words, payloads, count);
  }

  migrate(fromVersion: number, toVersion: number, isUnused: boolean): void {
    this.own.migrate?.(fromVersion, toVersion, isUnused);
  }

  get imagePolicy(): StateMachine['imagePolicy'] {
    return this.own.imagePolicy;
  }

  get failedCommand(): string | undefined {
    return this.own.failedCommand;
  }

  #isUnmarkedKv({ bytes, offset, length }: Command): boolean {
    return this.#beganAsKv && length > 0 && bytes[offset] < KV_OPCODES_END;
  }

  apply(command: Command, reply: Reply): void {
    if (!isMarked(command.words, command.offset >> 2, command.length)) {
      (this.#isUnmarkedKv(command) ? (this.#kv as StateMachine) : this.own).apply(command, reply);
      return;
    }
    this.#kv ??= new KvMachine();
    skipMark(command);
    this.#kv.apply(command, reply);
  }

  /** Passes the batch on whole if every command is for the user's machine, and otherwise applies them one by one. */
  #applyBatch(batch: CommandBatch, replies: Replies): void {
    const { bytes, words, count, offsets, lengths, sessions, numbers, logTimeMs, slot, version = 0 } = batch;
    let isOwn = true;
    for (let i = 0; i < count && isOwn; i++) isOwn = !isMarked(words, offsets[i] >> 2, lengths[i]);
    if (isOwn) {
      this.own.applyBatch?.(batch, replies);
      return;
    }
    for (let i = 0; i < count; i++) {
      const [offset, length, session, number] = [offsets[i], lengths[i], sessions[i], numbers[i]];
      const reply = {
        bytes: replies.bytes,
        words: replies.words,
        offset: replies.offset,
        capacity: replies.capacity,
        length: 0,
      };
      this.apply({ bytes, words, offset, length, session, number, logTimeMs, slot, version }, reply);
      replies.end(reply.length);
    }
  }

  query(query: Command, reply: Reply): void {
    if (!isMarked(query.words, query.offset >> 2, query.length)) {
      (this.#isUnmarkedKv(query) ? (this.#kv as StateMachine) : this.own).query(query, reply);
      return;
    }
    skipMark(query);
    (this.#kv ?? new KvMachine()).query(query, reply);
  }

  /** Announces only the user's own commands to the user's machine. */
  #announce(words: Int32Array, payloads: Int32Array, count: number): void {
    let own = 0;
    for (let i = 0; i < count; i++) {
      if (isMarked(words, payloads[i], BESIDE_MARK_BYTES)) continue;
      payloads[own] = payloads[i];
      own += 1;
    }
    if (own > 0) this.own.prefetch?.(words, payloads, own);
  }

  dueMs(): number {
    const due = (this.#hasTime ? this.own.dueMs?.() : undefined) ?? Number.POSITIVE_INFINITY;
    return this.#kv === undefined ? due : Math.min(due, this.#kv.dueMs?.() ?? due);
  }

  elapse(logTimeMs: number): void {
    if (this.#hasTime) this.own.elapse?.(logTimeMs);
    this.#kv?.elapse?.(logTimeMs);
  }

  setCalendar(unixMs: number, logTimeMs: number): void {
    this.#kv?.setCalendar?.(unixMs, logTimeMs);
  }

  snapshot(): Iterable<Uint8Array> {
    return this.#kv === undefined ? this.own.snapshot() : bothImages(this.#kv, this.own);
  }

  /** A machine without a version may have given the second parameter a meaning of its own. */
  #restoreOwn(chunks: Iterable<Uint8Array>, version: number): ReturnType<StateMachine['restore']> {
    return (this.declared?.version ?? 0) > 0 ? this.own.restore(chunks, version) : this.own.restore(chunks);
  }

  snapshotBytesKept(): number {
    return (this.own.snapshotBytesKept?.() ?? 0) + (this.#kv?.snapshotBytesKept?.() ?? 0);
  }

  *restore(chunks: Iterable<Uint8Array>, version = 0): Generator<unknown> {
    const image = chunks[Symbol.iterator]();
    const first = image.next();
    const hasMark = first.done !== true && isMark(first.value);
    this.#kv = this.#store ?? (hasMark || this.#beganAsKv ? new KvMachine() : undefined);
    if (!hasMark && this.#kv !== undefined) {
      if (!this.#beganAsKv) throw new Error('The snapshot was not written by a store-backed machine.');
      yield* stepsOf(this.#kv.restore(withFirst(first, image)));
      if (this.#store !== undefined) this.own.restore([]);
      return;
    }
    if (this.#kv === undefined) {
      yield* stepsOf(this.#restoreOwn(withFirst(first, image), version));
      return;
    }
    const rest = { [Symbol.iterator]: () => ({ next: () => image.next() }) }; // reason: snapshots are not on the hot path
    yield* stepsOf(this.#kv.restore(rest));
    yield* stepsOf(this.#restoreOwn(rest, version));
  }
}

/**
 * True if the engine should call the machine's `dueMs` and `elapse`. Machines written for the first release may have
 * unrelated methods of these names. A machine without `contract: 2` therefore qualifies only if it has both methods
 * with the documented number of parameters, and `dueMs` returns a number.
 */
function hearsOfTime(own: StateMachine): boolean {
  if (own.contract === 2) return true;
  if (typeof own.dueMs !== 'function' || typeof own.elapse !== 'function') return false;
  if (own.dueMs.length !== 0 || own.elapse.length !== 1) return false;
  try {
    const due: unknown = own.dueMs();
    return typeof due === 'number' && !Number.isNaN(due);
  } catch {
    return false;
  }
}

function isMarked(words: Int32Array, word: number, length: number): boolean {
  if (words[word] !== MARK[0] || length < BESIDE_MARK_BYTES) return false;
  return words[word + 1] === MARK[1] && words[word + 2] === MARK[2] && words[word + 3] === MARK[3];
}

function skipMark(command: Command): void {
  command.offset += BESIDE_MARK_BYTES;
  command.length -= BESIDE_MARK_BYTES;
}

/** True for the first chunk of an image that includes a kv machine. */
export function isMark(chunk: Uint8Array): boolean {
  return chunk.length === BESIDE_MARK_BYTES && isMarked(new Int32Array(chunk.slice().buffer), 0, chunk.length);
}

/** Requests the first chunk of both images together, because a machine may freeze its state only at that point. */
function* bothImages(kv: StateMachine, own: StateMachine): Generator<Uint8Array> {
  const images = [kv, own].map((machine) => machine.snapshot()[Symbol.iterator]());
  try {
    const firsts = images.map((image) => image.next());
    yield besideMark();
    for (let i = 0; i < images.length; i++) {
      for (let next = firsts[i]; next?.done === false; next = images[i]?.next()) yield next.value;
    }
  } finally {
    for (let i = 0; i < images.length; i++) images[i]?.return?.();
  }
}

function* stepsOf(steps: void | Iterable<unknown>): Generator<unknown> {
  if (steps !== undefined) yield* steps;
}

function* withFirst(first: IteratorResult<Uint8Array, unknown>, rest: Iterator<Uint8Array>): Generator<Uint8Array> {
  for (let next = first; next.done !== true; next = rest.next()) yield next.value;
}

/** Wraps a machine factory so that each machine gets a kv sidecar. */
export function withKvSidecar(createMachine: (options: MachineOptions) => StateMachine, beganAsKv = false) {
  return (options: MachineOptions): StateMachine => new KvSidecar(createMachine(options), options, beganAsKv);
}
