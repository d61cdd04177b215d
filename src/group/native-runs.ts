/**
 * How a value reaches a machine in native code: one call for all commands that follow each other, whichever sessions they are of. The addon looks at records
 * and sessions itself; what it leaves is the applier's, record by record.
 *
 *   value | command | command | … | other record      ─▶ replies │ run: session, commands │ run │ …  ─▶ remembered, a run at a time
 *
 * @hot
 */
import { align } from '../base/bits.ts';
import {
  COMMAND_HEADER_BYTES,
  RECORD_ALIGNMENT,
  RECORD_HEADER_BYTES,
  RECORD_SIZE_WORD,
  RECORD_TYPE_SHIFT,
  RECORD_TYPE_WORD,
  TYPE_COMMAND,
} from '../memory/descriptor.ts';
import type { GatheredCommands, ReplyRun } from './command-batch.ts';
import { NativeMachine } from './native-machine.ts';
import type { SessionTable } from './session-table.ts';
import type { StateMachine } from './state-machine.ts';

/** Runs that one call may give. */
const RUNS_MAX = 1024;
/** Words of each: place of its session, commands, words of their replies. */
const RUN_WORDS = 3;
/** The groups of a thread share it: each call's runs are read before the next call. */
const runs = new Int32Array(RUN_WORDS * RUNS_MAX);

/** A machine around another one, to which it gives some commands as they are. */
export interface Around {
  readonly own: StateMachine;
  isForOwn(words: Int32Array, word: number, length: number): boolean;
}

export class NativeRuns {
  readonly #machine: NativeMachine;
  readonly #around: Around | undefined;
  readonly #sessions: SessionTable;
  /** The sessions' ids as the addon knows them: a table that grows has other memory. */
  #boundIds: Int32Array | undefined;
  /** Commands that the last call applied. */
  commands = 0;

  /** Undefined where no machine is in native code. */
  static of(machine: StateMachine & Partial<Around>, sessions: SessionTable): NativeRuns | undefined {
    if (machine instanceof NativeMachine) return new NativeRuns(machine, sessions);
    if (!(machine.own instanceof NativeMachine)) return undefined;
    return new NativeRuns(machine.own, sessions, machine as Around);
  }

  constructor(machine: NativeMachine, sessions: SessionTable, around?: Around) {
    this.#machine = machine;
    this.#around = around;
    this.#sessions = sessions;
  }

  /** The digest that the last call was given, with its replies. */
  get digest(): number {
    return this.#machine.digest;
  }

  /** Applies commands from byte `from` of the value in `batch` on; returns where the first record stands that was not applied. */
  apply(batch: GatheredCommands, replies: ReplyRun, from: number, end: number, digest: number): number {
    const { ids, last } = this.#sessions;
    if (ids !== this.#boundIds) this.#machine.bindSessions(ids, last, runs);
    this.#boundIds = ids;
    const until = this.#around === undefined ? end : firstOther(this.#around, batch.words, from, end);
    const next = this.#machine.applyRuns(batch, replies, from, until, digest);
    const count = RUN_WORDS * this.#machine.runs;
    let word = 0;
    this.commands = 0;
    for (let run = 0; run < count; run += RUN_WORDS) {
      this.#sessions.rememberRun(runs[run], replies.words, word, runs[run + 2], runs[run + 1]);
      this.#sessions.noteUse(runs[run], batch.logTimeMs);
      this.commands += runs[run + 1];
      word += runs[run + 2];
    }
    return next;
  }
}

/** Where the first record with a command stands that is not for the machine inside. */
function firstOther(around: Around, words: Int32Array, from: number, end: number): number {
  let at = from;
  while (at < end) {
    const word = at >> 2;
    const size = words[word + RECORD_SIZE_WORD];
    // The applier says what is wrong with such a record.
    if (size < RECORD_HEADER_BYTES || size > end - at) break;
    const isCommand = words[word + RECORD_TYPE_WORD] >>> RECORD_TYPE_SHIFT === TYPE_COMMAND;
    if (isCommand && !around.isForOwn(words, word + COMMAND_HEADER_BYTES / 4, size - COMMAND_HEADER_BYTES)) break;
    at += align(size, RECORD_ALIGNMENT);
  }
  return at;
}
