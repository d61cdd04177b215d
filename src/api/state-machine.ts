/**
 * What the user implements: a deterministic state machine over bytes, loaded in the worker threads.
 *
 * A machine module exports `createMachine(options)`; every replica of a group makes its own instance. All methods are
 * synchronous. `apply` must depend on nothing but the machine's state and the command: no clock (use `command.logTimeMs`),
 * no randomness, no I/O. Replicas compare digests of their replies; a deviating replica stops its group.
 */

/** One command or query, in place: valid only during the call; copy what must last. */
export interface Command {
  /** Bytes that contain the payload; payload = bytes[offset, offset + length). */
  bytes: Uint8Array;
  /** The same memory as words; the payload starts at word `offset / 4` (payloads are 8-byte aligned). */
  words: Int32Array;
  offset: number;
  length: number;
  /** Session that sent the command; with `number` it names the command for ever. */
  session: number;
  /** Request number in its session, from 1. 0 for queries. */
  number: number;
  /** Log time in milliseconds: equal on every replica, never goes backwards, not a wall clock (S19). */
  logTimeMs: number;
  slot: number;
  /** @internal The leader's calendar time in milliseconds; 0 or absent if the batch has none. */
  calendarMs?: number;
  /** The shard's active machine version; 0 until the first switch. The engine always sets it. */
  version?: number;
}

/** Room for the answer, in place: write at most `capacity` bytes at `offset` and set `length`. */
export interface Reply {
  bytes: Uint8Array;
  /** The same memory as words; `offset` is 8-byte aligned. */
  words: Int32Array;
  offset: number;
  /** Bytes available, at most REPLY_BYTES_MAX. */
  capacity: number;
  /**
   * Bytes written; 0 before the call. An answer that is longer than `capacity` is not written: set its length all the same, and
   * the client learns that it is too large. A throw in `apply` would stop the group.
   */
  length: number;
  /** @internal If positive, replicas compare only this many leading bytes of the reply. */
  digestedLength?: number;
  /** @internal A digest of the command's writes, which replicas compare too. */
  writesDigest?: number;
}

/** Commands to apply one after the other, in place: valid only during the call. */
export interface CommandBatch {
  bytes: Uint8Array;
  /** The same memory as words. */
  words: Int32Array;
  /** At most BATCH_COMMANDS_MAX (64). */
  count: number;
  /** Payload of command i: bytes[offsets[i], offsets[i] + lengths[i]); offsets are 8-byte aligned. */
  offsets: Int32Array;
  lengths: Int32Array;
  /** Session and request number of command i. */
  sessions: Int32Array;
  numbers: Float64Array;
  /** As in a `Command`; the same for all of them. */
  logTimeMs: number;
  slot: number;
  version?: number;
}

/** Room for the answers to a batch: write one at `offset`, end it, and `offset` is where the next one goes. */
export interface Replies {
  bytes: Uint8Array;
  words: Int32Array;
  /** 8-byte aligned. */
  readonly offset: number;
  /** Bytes that each answer may take. */
  readonly capacity: number;
  /** Ends the answer to the next command: `length` bytes. More than `capacity` are none: the client learns that it was too large. */
  end(length: number): void;
  /** Answers ended so far. */
  readonly count: number;
  /** For machines in native code (native/include/synod_machine.h): `count` answers were ended there, and the next one goes to `offset`. */
  endMany(count: number, offset: number): void;
}

export interface StateMachine {
  /** @internal Shared with the worker by machines whose image may lose a part of the state. */
  readonly imagePolicy?: ImagePolicy | undefined;
  /** @internal The name and version that the machine's module declares. */
  readonly declared?: { name?: string | undefined; version: number } | undefined;
  /**
   * Optional, for modules that export a `version`: converts the state when the shard switches versions. It runs at the
   * same log position on every replica. `isUnused` is true if the machine has not applied a command yet.
   */
  migrate?(fromVersion: number, toVersion: number, isUnused: boolean): void;
  /** @internal The leader logs its calendar time with each batch. */
  readonly usesCalendar?: boolean;
  /** @internal Receives the leader's calendar time from each batch without commands. */
  setCalendar?(unixMs: number, logTimeMs: number): void;
  /** @internal The command that made `apply` throw, as text. */
  readonly failedCommand?: string | undefined;
  /** Says that `applyBatch`, `dueMs` and `elapse` are those of this page: machines of the first release may have methods of these names that mean something else. */
  readonly contract?: 2;
  /** Applies one chosen command. Throwing stops the group on this replica with ERR_SYNOD_MACHINE_FAILED. */
  apply(command: Command, reply: Reply): void;
  /**
   * Optional, for speed: applies `batch.count` chosen commands, in order, and ends one answer for each. Called instead of `apply`, and must do
   * the same: a replica of another version may call either. Throwing stops the group as in `apply`.
   */
  applyBatch?(batch: CommandBatch, replies: Replies): void;
  /**
   * Optional: hears of up to PREFETCH_COMMANDS_MAX commands that come next, so that it can touch what they will need and the
   * processor fetches it for all of them at once. Must not change state; payload i begins at word `payloads[i]`. Not called
   * before `applyBatch`, which sees them all.
   */
  prefetch?(words: Int32Array, payloads: Int32Array, count: number): void;
  /**
   * Optional: the log time at which something happens though nobody sends a command, such as a key that expires; Infinity where nothing will. The
   * leader then lets log time pass by a batch without commands. Asked very often.
   */
  dueMs?(): number;
  /** Optional: log time has come to this moment; called once for every batch, before its commands. As deterministic as `apply`, and may throw as little. */
  elapse?(logTimeMs: number): void;
  /**
   * Optional: which part of the memory that the machine can have is used, 0 to 1. Above MEMORY_PERCENT_MAX kv commands that may add to its state are refused
   * before they are sent.
   */
  memoryShare?(): number;
  /** Answers without changing state. Throwing fails this query alone. */
  query(query: Command, reply: Reply): void;
  /**
   * Chunks of an image of the state as of the call, drained while commands go on: keep aside what they overwrite before it is given (the
   * kv machine shows how), or copy all of it, which stalls the group for as long as that takes. A chunk is used up before the next is asked for,
   * so its memory may be used again; chunks of some 256 KiB are good. The iterator's `return` is called where it is not read to
   * its end. Beware of a generator method: its body does not run before the first chunk is asked for (which is at once).
   */
  snapshot(): Iterable<Uint8Array>;
  /** Optional: bytes kept aside for the image that is being drained. The more there are, the faster it is drained. */
  snapshotBytesKept?(): number;
  /**
   * Replaces the state by an image, whose chunks come one by one as `snapshot` gave them. What it returns, as a generator method does, is
   * driven to its end in steps, between other work: yield after each chunk, so that nobody waits for gigabytes. Nothing is applied or asked until then.
   */
  restore(chunks: Iterable<Uint8Array>, version?: number): void | Iterable<unknown>;
}

/** @internal */
export interface ImagePolicy {
  /** Set by the worker: a snapshot must fail rather than lose anything. */
  mustBeExact: boolean;
  /** Set by the machine: what its last image lost, until the worker has reported it. */
  loss: string | undefined;
}

export interface MachineOptions {
  groupId: number;
  replicaIndex: number;
  /** The setting `machineOptions`, if there is one. */
  machineOptions?: unknown;
  /** Opens a machine in native code: a ready-made one by name, or a shared library by its path. A text says why there is none. */
  openNative?(name: string): StateMachine | string;
}

export interface MachineModule {
  createMachine(options: MachineOptions): StateMachine;
}

/** Ready-made machines by name; anything else given as `machine` is the URL or path of a module. */
export const BUILTIN_MACHINES: Readonly<Record<string, string>> = {
  kv: 'src/machine/kv/builtin',
  counter: 'src/machine/counter',
  audit: 'src/machine/kv/audit',
};

/** Those that take kv commands as they are; beside any other machine stands a kv machine of its own. */
export const KV_MACHINES: readonly string[] = ['kv', 'audit'];
