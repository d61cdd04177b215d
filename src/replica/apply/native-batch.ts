/**
 * Passes a value to a native machine, with one call for all consecutive commands of any session. The addon checks the
 * records and sessions itself, and leaves everything else to the applier.
 *
 *   value | command | command | … | other record   ─▶ replies │ run: session, commands │ run │ …  ─▶ stored run by run
 * @hot
 */

import { BATCH_COMMANDS_MAX } from '../../base/limits.ts';
import type { GatheredCommands, ReplyRun } from '../../machine/command-batch.ts';
import type { HostedMachine } from '../../machine/hosted-machine.ts';
import { NativeMachine } from '../../machine/native-machine.ts';
import type { SessionTable } from './session-table.ts';

/**
 * One call into the addon applies at most this many runs, where a run is a sequence of consecutive commands from one
 * client session.
 */
const RUNS_MAX = 1024;
/**
 * The addon describes each run (consecutive commands from one session) with three 32-bit integers: the session's index,
 * the number of commands, and the length of their replies in 32-bit words.
 */
const RUN_WORDS = 3;
/**
 * The buffer in which the addon describes each run (consecutive commands from one session) that it has applied. All
 * groups of a thread can share the buffer, because it is read right after each call into the addon.
 */
const runs = new Int32Array(RUN_WORDS * RUNS_MAX);
/** With space for only one batch's runs, the addon returns after each batch of commands, and the slot can pause. */
const runsOfOneBatch = runs.subarray(0, RUN_WORDS * BATCH_COMMANDS_MAX); // reason: created once
const NO_MARK = new Uint8Array(0);

/**
 * A state machine that wraps an inner machine, `own`. It handles commands with a certain prefix itself, and passes all
 * others to the inner machine unchanged.
 */
export interface Around {
  readonly own: unknown;
  /** The prefix of commands that the wrapper handles itself instead of passing them to the inner machine. */
  readonly mark: Uint8Array;
}

export class NativeBatch {
  readonly #machine: NativeMachine;
  readonly #mark: Uint8Array;
  readonly #sessions: SessionTable;
  readonly #runs: Int32Array;
  /**
   * The array of session ids that was last registered with the addon. The session table replaces this array when it
   * grows, and the new array must then be registered.
   */
  #boundIds: Int32Array | undefined;
  /** The number of commands that the last call of `apply` applied. */
  commands = 0;

  /** Creates a NativeBatch if `machine` is native or wraps a native machine. Returns undefined otherwise. */
  static of(
    machine: HostedMachine & Partial<Around>,
    sessions: SessionTable,
    mayPause = false,
  ): NativeBatch | undefined {
    if (machine instanceof NativeMachine) return new NativeBatch(machine, sessions);
    if (!(machine.own instanceof NativeMachine)) return undefined;
    return new NativeBatch(machine.own, sessions, machine.mark, mayPause);
  }

  constructor(machine: NativeMachine, sessions: SessionTable, mark: Uint8Array = NO_MARK, mayPause = false) {
    this.#runs = mayPause ? runsOfOneBatch : runs;
    this.#machine = machine;
    this.#mark = mark;
    this.#sessions = sessions;
  }

  /** The session index of the first command that the last call of `apply` applied. */
  get firstPlace(): number {
    return runs[0];
  }

  /** The digest of all state machine replies so far, as the addon updated it in the last call of `apply`. */
  get digest(): number {
    return this.#machine.digest;
  }

  /**
   * Lets the native state machine apply the commands in `batch`, starting at byte `from`, and stores their replies in
   * the session table. Returns the offset of the first record that was not applied.
   */
  apply(batch: GatheredCommands, replies: ReplyRun, from: number, end: number, digest: number): number {
    const { ids, last } = this.#sessions;
    if (ids !== this.#boundIds) this.#machine.bindSessions(ids, last, this.#runs, this.#mark);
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
