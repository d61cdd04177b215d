/**
 * Passes a value to a native machine, with one call for all consecutive commands of any session. The addon checks the
 * records and sessions itself, and leaves everything else to the applier.
 *
 *   value | command | command | … | other record   ─▶ replies │ run: session, commands │ run │ …  ─▶ stored run by run
 * @hot
 */

import type { StateMachine } from '../../api/state-machine.ts';
import type { GatheredCommands, ReplyRun } from '../../machine/command-batch.ts';
import { NativeMachine } from '../../machine/native-machine.ts';
import type { SessionTable } from './session-table.ts';

/**
 * The maximum number of runs that one call of the addon returns. A run is a sequence of consecutive commands from one
 * session.
 */
const RUNS_MAX = 1024;
/**
 * The addon describes each run of one session's commands with three words: the session's index, the number of commands,
 * and the length of their replies in words.
 */
const RUN_WORDS = 3;
/**
 * Receives the descriptions of the command runs that the addon has applied. All groups of a thread share this buffer,
 * because it is read before the next call.
 */
const runs = new Int32Array(RUN_WORDS * RUNS_MAX);
const NO_MARK = new Uint8Array(0);

/** A wrapper that passes some commands unchanged to an inner machine. */
export interface Around {
  readonly own: StateMachine;
  /** The prefix of commands that the wrapper handles itself instead of passing them to the inner machine. */
  readonly mark: Uint8Array;
}

export class NativeBatch {
  readonly #machine: NativeMachine;
  readonly #mark: Uint8Array;
  readonly #sessions: SessionTable;
  /**
   * The session table's array of ids, as last passed to the addon. The table replaces the array when it grows, and the
   * new array must then be passed again.
   */
  #boundIds: Int32Array | undefined;
  /** The number of commands that the last call of `apply` applied. */
  commands = 0;

  /** Creates a NativeBatch if `machine` is native or wraps a native machine. Returns undefined otherwise. */
  static of(machine: StateMachine & Partial<Around>, sessions: SessionTable): NativeBatch | undefined {
    if (machine instanceof NativeMachine) return new NativeBatch(machine, sessions);
    if (!(machine.own instanceof NativeMachine)) return undefined;
    return new NativeBatch(machine.own, sessions, machine.mark);
  }

  constructor(machine: NativeMachine, sessions: SessionTable, mark: Uint8Array = NO_MARK) {
    this.#machine = machine;
    this.#mark = mark;
    this.#sessions = sessions;
  }

  /** The reply digest after the last call of `apply`. */
  get digest(): number {
    return this.#machine.digest;
  }

  /**
   * Applies the commands of the value in `batch` from byte `from`, and returns the offset of the first record that was
   * not applied.
   */
  apply(batch: GatheredCommands, replies: ReplyRun, from: number, end: number, digest: number): number {
    const { ids, last } = this.#sessions;
    if (ids !== this.#boundIds) this.#machine.bindSessions(ids, last, runs, this.#mark);
    this.#boundIds = ids;
    const next = this.#machine.applyRuns(batch, replies, from, end, digest);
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
