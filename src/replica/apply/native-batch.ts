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

/** The maximum number of runs that one call returns. */
const RUNS_MAX = 1024;
/** The words of a run: the session's index, the number of commands, and the length of their replies in words. */
const RUN_WORDS = 3;
/** All groups of a thread share this buffer, because each call's runs are read before the next call. */
const runs = new Int32Array(RUN_WORDS * RUNS_MAX);
const NO_MARK = new Uint8Array(0);

/** A wrapper that passes some commands unchanged to an inner machine. */
export interface Around {
  readonly own: StateMachine;
  /** Commands that begin with these bytes are not for the machine inside. */
  readonly mark: Uint8Array;
}

export class NativeBatch {
  readonly #machine: NativeMachine;
  readonly #mark: Uint8Array;
  readonly #sessions: SessionTable;
  /** The session ids that are bound in the addon. The table replaces this array when it grows. */
  #boundIds: Int32Array | undefined;
  /** The number of commands that the last call applied. */
  commands = 0;

  /** Returns undefined unless the machine, or the one that it wraps, is native. */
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

  /** The digest after the replies of the last call. */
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
