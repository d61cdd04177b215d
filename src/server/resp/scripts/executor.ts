/** Runs tasks on the script thread. It sees only the entries in a task, and returns the writes without making them. */

import { REPLY_BYTES_MAX } from '../../../base/limits.ts';
import { ROLES } from '../../../config/index.ts';
import { isReadOnly, item } from '../../../wire/kv/encode.ts';
import { TTL_KEPT } from '../../../wire/kv/layout.ts';
import { type Client, type Command, type Plan, word } from '../command.ts';
import { COMMANDS } from '../command-table.ts';
import { inDatabase, storedKey } from '../databases.ts';
import { decimalSum } from '../decimal-sum.ts';
import { array, bulk, CommandError, errorLine, latin1, nilOf, reject, textOf } from '../replies.ts';
import { isOk } from '../string-commands.ts';
import { conflictReply } from '../transaction.ts';
import { Lua, LuaCrash } from './lua.ts';
import {
  type Bundle,
  type Call,
  type Job,
  type Outcome,
  PROGRESS_JOB,
  PROGRESS_SERIAL,
  PROGRESS_TASK,
  type Task,
} from './protocol.ts';
import { JobFailure, View } from './view.ts';

/** No further job of a task, or task of a bundle, is started after this time, so that other callers get their turn. */
const SLICE_MS = 20;
const UNKNOWN_COMMAND = 'ERR Unknown Redis command called from script';

export class Executor {
  #lua: Lua | undefined;
  #serial = 0;

  /** Returns the outcomes of the first tasks of the bundle, at least one. */
  async run({ tasks, progress }: Bundle): Promise<Outcome[]> {
    const outcomes: Outcome[] = [];
    const end = performance.now() + SLICE_MS;
    do {
      this.#lua ??= await Lua.open();
      Atomics.store(progress, PROGRESS_TASK, outcomes.length);
      const outcome = this.#runTask(tasks[outcomes.length], this.#lua, progress);
      Atomics.store(progress, PROGRESS_SERIAL, 0);
      if (outcome !== undefined) outcomes.push(outcome);
    } while (outcomes.length === 0 || (outcomes.length < tasks.length && performance.now() < end));
    return outcomes;
  }

  /** Returns undefined if the task must be repeated, after a crash that earlier scripts may have caused. */
  #runTask(task: Task, lua: Lua, progress: Int32Array): Outcome | undefined {
    const view = new View(task);
    const [replies, unloadable]: [string[], string[]] = [[], []];
    const [end, wasFresh] = [performance.now() + SLICE_MS, lua.isFresh];
    for (let index = 0, bytes = 0; index < task.jobs.length; index++) {
      if (index > 0 && (bytes > REPLY_BYTES_MAX || performance.now() > end)) break;
      this.#serial = (this.#serial % 2 ** 30) + 1;
      Atomics.store(progress, PROGRESS_JOB, index);
      Atomics.store(progress, PROGRESS_SERIAL, this.#serial);
      let message: string | undefined;
      try {
        replies.push(new JobRun(task.jobs[index], view, lua, task.payloadBytesMax, unloadable).run());
        bytes += replies[index].length;
      } catch (error) {
        message = (error as Error).message;
        if (!(error instanceof JobFailure)) {
          this.#lua = undefined;
          if (!wasFresh) return undefined;
          message = error instanceof LuaCrash ? 'ERR the script ran out of memory or stack' : `ERR ${message}`;
        }
      }
      // Whatever the job did with incomplete entries, including a failure, says nothing about its real result.
      const { missing, needsClock, shard } = view;
      if (missing.length > 0 || needsClock)
        return { kind: 'incomplete', index, missing, needsClock, shard: shard ?? 0 };
      if (message !== undefined) return { kind: 'failed', index, message };
    }
    return { kind: 'done', replies, ...view.changes(), unloadable };
  }
}

class JobRun {
  readonly #job: Job;
  readonly #view: View;
  readonly #lua: Lua;
  readonly #client: Client;
  readonly #unloadable: string[];
  /** Kept here because the Lua engine turns an exception into an error that the script could catch. */
  #failure: unknown;
  /** The last command that a script has called and that Synod does not implement. */
  #unknownName: string | undefined;

  constructor(job: Job, view: View, lua: Lua, payloadBytesMax: number, unloadable: string[]) {
    this.#job = job;
    this.#view = view;
    this.#lua = lua;
    this.#unloadable = unloadable;
    // The commands that a script may call use no other part of a connection.
    this.#client = { nil: nilOf(2), payloadBytesMax, database: job.database } as Client;
  }

  run(): string {
    const { calls, watched, protocol } = this.#job;
    this.#view.beginJob();
    if (watched === undefined) return this.#runCall(calls[0]);
    if (!watched.every((one) => this.#view.isUnchanged(one))) return conflictReply(protocol);
    let bytes = 0;
    const replies = calls.map((call) => {
      const reply = this.#runCall(call);
      if ((bytes += reply.length) <= REPLY_BYTES_MAX) return reply;
      throw new JobFailure(`ERR the transaction's reply exceeds ${REPLY_BYTES_MAX} bytes`);
    });
    return array(replies);
  }

  #runCall(call: Call | string): string {
    if (typeof call === 'string') return call;
    if (call.kind === 'command') {
      const [name, ...args] = call.args.map((arg) => Buffer.from(arg, 'latin1'));
      const client = { ...this.#client, nil: nilOf(this.#job.protocol) };
      return asReply(() => this.#execute(COMMANDS.get(word(name)) as Command, args, client, false));
    }
    const reply =
      call.kind === 'load'
        ? (this.#lua.checkSyntax(call.source) ?? bulk(call.sha))
        : this.#lua.run(call, this.#job.protocol, (args) => this.#onRedisCall(args, call.isReadOnly));
    if (this.#failure !== undefined) throw this.#failure;
    // The script may be valid in Redis, so half of it must not commit. One that handles the error may continue.
    if (this.#unknownName !== undefined && reply.startsWith(`-${UNKNOWN_COMMAND}`))
      throw new JobFailure(
        `ERR unknown command '${this.#unknownName}' called from script; Synod does not implement it`,
      );
    if (reply.startsWith('-ERR Error compiling script')) this.#unloadable.push(call.sha);
    return reply;
  }

  #onRedisCall([name, ...args]: Buffer[], isReadOnlyScript: boolean): string {
    try {
      if (this.#failure !== undefined) throw this.#failure;
      return asReply(() => this.#execute(this.#admit(name, args.length), args, this.#client, isReadOnlyScript));
    } catch (error) {
      this.#failure = error;
      return errorLine('ERR the script has failed');
    }
  }

  #admit(name: Buffer | undefined, count: number): Command {
    if (name === undefined) reject('ERR Please specify at least one argument for this redis lib call');
    const command = COMMANDS.get(word(name));
    if (command === undefined) {
      this.#unknownName = word(name);
      reject(UNKNOWN_COMMAND);
    }
    if (count < command.arity[0] || count > command.arity[1])
      reject('ERR Wrong number of args calling Redis command from script');
    if (command.inScript !== true) reject('ERR This Redis command is not allowed from script');
    const needed = command.role ?? 'read';
    if (ROLES.indexOf(this.#job.role) < ROLES.indexOf(needed))
      reject(`NOPERM '${word(name)}' needs the role ${needed}, and this client has the role ${this.#job.role}`);
    return command;
  }

  #execute(command: Command, args: Buffer[], client: Client, isReadOnlyScript: boolean): string {
    if (isReadOnlyScript && command.role !== 'read')
      reject('ERR Write commands are not allowed from read-only scripts.');
    const work = command.compile(args, client) as string | Plan | Call;
    if (typeof work === 'string') return work;
    if ('kind' in work) return this.#addFloat(storedKey(this.#job.database, args[0]), latin1(args[1]));
    const plan = inDatabase(this.#job.database, work);
    const results = this.#view.run(plan);
    if (isReadOnly(plan.operations) && results.reduce((sum, { value }) => sum + value.length, 0) > 2 * REPLY_BYTES_MAX)
      throw new JobFailure(`ERR a command of the script reads more than ${2 * REPLY_BYTES_MAX} bytes`);
    return textOf(plan.decode(results, true));
  }

  #addFloat(key: Buffer, delta: string): string {
    const [found] = this.#view.run({ operations: [item.get(key)] });
    const sum = decimalSum(isOk(found) ? latin1(found.value) : '0', delta);
    this.#view.run({ operations: [item.put(key, Buffer.from(sum), TTL_KEPT)] });
    return bulk(sum);
  }
}

/** Turns the rejection of a command into its error reply. */
function asReply(execute: () => string): string {
  try {
    return execute();
  } catch (error) {
    if (error instanceof CommandError) return errorLine(error.message);
    throw error;
  }
}
