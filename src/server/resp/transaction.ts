/**
 * The state of the Redis commands WATCH and MULTI on one connection. At EXEC, the queued commands run as a single
 * transaction of the key-value state machine.
 */
import { readInspection } from '../../machine/kv/protocol/decode.ts';
import { type Item, item } from '../../machine/kv/protocol/encode.ts';
import { type Client, type Command, checkKey, type Plan } from './command.ts';
import { array, errorReply, OK } from './replies.ts';
import { isOk } from './string-commands.ts';

/** An estimate of the memory that a stored argument needs beyond its bytes. */
const ARGUMENT_BYTES = 128;

export class Transaction {
  /** The commands queued since MULTI; undefined if no transaction is open. */
  queued: { name: string; command: Command; args: Buffer[] }[] | undefined;
  /** True if a command was rejected between MULTI and EXEC. As in Redis, EXEC must then fail. */
  isAborted = false;
  /**
   * The number of WATCH commands that have not succeeded yet. A failed WATCH stays counted, which makes EXEC return
   * nil.
   */
  unconfirmedWatches = 0;
  bytes = 0;
  readonly #watched = new Map<string, { key: Buffer; checks: Item[] }>();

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
   * Compiles WATCH, which records the revision and the expiry of each key for EXEC to check. Both are needed, because
   * changing a key's expiry does not change its revision.
   */
  watch(keys: Buffer[]): Plan {
    const decode: Plan['decode'] = (results) => {
      results.forEach((result, i) => {
        const key = keys[i];
        const [revision, expiry] = isOk(result) ? [result.revision, readInspection(result).expiry] : [0, 0];
        const checks = [item.revision(key, revision), item.expiryIs(key, expiry)];
        if (!this.#watched.has(key.toString('latin1'))) this.#watched.set(key.toString('latin1'), { key, checks });
      });
      this.unconfirmedWatches -= 1;
      return OK;
    };
    return { keys, operations: keys.map((key) => item.inspect(key)), maySplit: true, decode };
  }

  /**
   * Compiles the queued commands into one transaction for EXEC. As in Redis, a command with invalid arguments gets an
   * error as its reply, and the others still run.
   */
  compile(client: Client): Plan | string {
    const conflict = client.protocol === 3 ? client.nil : '*-1\r\n';
    if (this.unconfirmedWatches > 0) return conflict;
    const parts = (this.queued ?? []).map(({ command, args }) => {
      try {
        const part = command.compile(args, client) as Plan | string;
        if (typeof part !== 'string') for (const key of part.keys) checkKey(key);
        return part;
      } catch (error) {
        return errorReply(error, false);
      }
    });
    const plans = parts.filter((part) => typeof part !== 'string');
    const watched = [...this.#watched.values()];
    const decode: Plan['decode'] = (results, hasPassedChecks) => {
      if (!hasPassedChecks) return conflict;
      let at = 0;
      const next = ({ operations }: Plan) => results.slice(at, (at += operations.length));
      return array(parts.map((part) => (typeof part === 'string' ? part : part.decode(next(part), true))));
    };
    const keys = [...watched.map(({ key }) => key), ...plans.flatMap((plan) => plan.keys)];
    if (keys.length === 0) return decode([], true);
    const operations = plans.flatMap((plan) => plan.operations);
    const needsClock = plans.some((plan) => plan.needsClock);
    return { keys, checks: watched.flatMap(({ checks }) => checks), operations, needsClock, decode };
  }
}
