/**
 * How a value reaches a machine in native code: one call for all commands that follow each other, whichever sessions they are of. The addon looks at records
 * and sessions itself; what it leaves is the applier's, record by record.
 *
 *   value | command | command | … | other record      ─▶ replies │ run: session, commands │ run │ …  ─▶ remembered, a run at a time
 *
 * @hot
 */

import type { StateMachine } from '../../api/state-machine.ts';
import type { GatheredCommands, ReplyRun } from '../../machine/command-batch.ts';
import { NativeMachine } from '../../machine/native-machine.ts';
import type { SessionTable } from './session-table.ts';

/** Runs that one call may give. */
const RUNS_MAX = 1024;
/** Words of each: place of its session, commands, words of their replies. */
const RUN_WORDS = 3;
/** The groups of a thread share it: each call's runs are read before the next call. */
const runs = new Int32Array(RUN_WORDS * RUNS_MAX);
const NO_MARK = new Uint8Array(0);

/** A machine around another one, to which it gives some commands as they are. */
export interface Around {
  readonly own: StateMachine;
  /** Commands that begin with these bytes are not for the machine inside. */
  readonly mark: Uint8Array;
}

export class NativeBatch {
  readonly #machine: NativeMachine;
  readonly #mark: Uint8Array;
  readonly #sessions: SessionTable;
  /** The sessions' ids as the addon knows them: a table that grows has other memory. */
  #boundIds: Int32Array | undefined;
  /** Commands that the last call applied. */
  commands = 0;

  /** Undefined where no machine is in native code. */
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

  /** The digest that the last call was given, with its replies. */
  get digest(): number {
    return this.#machine.digest;
  }

  /** Applies commands from byte `from` of the value in `batch` on; returns where the first record stands that was not applied. */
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
