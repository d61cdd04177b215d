/**
 * The state of the Redis commands WATCH and MULTI on one connection. At EXEC, the queued commands run as a single
 * transaction of the key-value state machine.
 */
import { readInspection } from '../../wire/kv/decode.ts';
import { item } from '../../wire/kv/encode.ts';
import type { Client, Command, Plan } from './command.ts';
import { inDatabase } from './databases.ts';
import { array, errorReply, latin1, nilOf, OK, textOf } from './replies.ts';
import type { Call, Job, Watched } from './scripts/protocol.ts';
import { isOk } from './string-commands.ts';

/** An estimate of the memory that a stored argument needs beyond its bytes. */
const ARGUMENT_BYTES = 128;

/** The reply to an EXEC whose watched keys have changed. */
export const conflictReply = (protocol: 2 | 3): string => (protocol === 3 ? nilOf(3) : '*-1\r\n');

export class Transaction {
  /** The commands queued since MULTI; undefined if no transaction is open. */
  queued: { name: string; command: Command; args: Buffer[] }[] | undefined;
  /** True if a command was rejected between MULTI and EXEC. As in Redis, EXEC must then fail. */
  isAborted = false;
  /**
   * The number of WATCH commands that have not succeeded, and the slot of the last WATCH. A failed one stays
   * counted, which makes EXEC fail, unless the client can have seen the error before it sent MULTI.
   */
  unconfirmedWatches = 0;
  lastWatch = 0;
  bytes = 0;
  readonly #watched = new Map<string, Watched>();

  /**
   * Returns copies of a command's arguments to keep until EXEC, and adds their size to `bytes`. The originals are views
   * of the socket's input buffer, and keeping them would prevent that whole buffer from being freed.
   */
  retain(args: readonly Buffer[]): Buffer[] {
    for (const arg of args) this.bytes += ARGUMENT_BYTES + arg.length;
    this.bytes += ARGUMENT_BYTES;
    return args.map((arg) => Buffer.from(arg));
  }

  /**
   * Compiles WATCH for stored keys. It records the revision and the expiry of each key for EXEC to check. Both are
   * needed, because changing a key's expiry does not change its revision.
   */
  watch(keys: Buffer[]): Plan {
    const decode: Plan['decode'] = (results) => {
      results.forEach((result, i) => {
        const key = latin1(keys[i]);
        const [revision, expiry] = isOk(result) ? [result.revision, readInspection(result).expiry] : [0, 0];
        if (!this.#watched.has(key)) this.#watched.set(key, [key, revision, expiry]);
      });
      this.unconfirmedWatches -= 1;
      return OK;
    };
    return { keys, operations: keys.map((key) => item.inspect(key)), maySplit: true, decode };
  }

  /**
   * Compiles the queued commands into one transaction for EXEC. As in Redis, a command with invalid arguments gets an
   * error as its reply, and the others still run. A transaction that contains a script runs on the script thread.
   */
  compile(client: Client): Plan | string | Pick<Job, 'calls' | 'watched'> {
    const queued = this.queued ?? [];
    const works = queued.map(({ command, args }) => {
      try {
        const work = command.compile(args, client) as Plan | Call | string;
        return typeof work === 'object' && 'decode' in work
          ? { work, plan: inDatabase(client.database, work) }
          : { work };
      } catch (error) {
        return { work: errorReply(error, false) };
      }
    });
    const watched = [...this.#watched.values()];
    if (works.every(({ work, plan }) => plan !== undefined || typeof work === 'string'))
      return this.#merge(
        works.map(({ work, plan }) => plan ?? (work as string)),
        watched,
        client.protocol,
      );
    const calls = works.map(({ work }, i): Call | string => {
      if (typeof work === 'string' || 'kind' in work) return work;
      return { kind: 'command', keys: work.keys.map(latin1), args: [queued[i].name, ...queued[i].args.map(latin1)] };
    });
    return { calls, watched };
  }

  #merge(parts: (Plan | string)[], watched: Watched[], protocol: 2 | 3): Plan | string {
    const plans = parts.filter((part) => typeof part !== 'string');
    const decode: Plan['decode'] = (results, hasPassedChecks) => {
      if (!hasPassedChecks) return conflictReply(protocol);
      let at = 0;
      const next = ({ operations }: Plan) => results.slice(at, (at += operations.length));
      return array(parts.map((part) => (typeof part === 'string' ? part : textOf(part.decode(next(part), true)))));
    };
    const keys = [...watched.map(([key]) => Buffer.from(key, 'latin1')), ...plans.flatMap((plan) => plan.keys)];
    if (keys.length === 0) return textOf(decode([], true));
    const checks = watched.flatMap(([, revision, expiry], i) => [
      item.revision(keys[i], revision),
      item.expiryIs(keys[i], expiry),
    ]);
    const operations = plans.flatMap((plan) => plan.operations);
    const needsClock = plans.some((plan) => plan.needsClock);
    return { keys, checks, operations, needsClock, decode };
  }
}
