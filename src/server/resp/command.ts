/** The form of a Redis command, and the parsing of arguments that several commands share. */
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import type { Role } from '../../config/index.ts';
import type { ItemResult } from '../../machine/kv/protocol/decode.ts';
import type { Item } from '../../machine/kv/protocol/encode.ts';
import type { Keyspace } from './keyspace.ts';
import { NOT_AN_INTEGER, reject } from './replies.ts';

/**
 * A compiled Redis command: the operations to run on the kv machine, and a function that turns their results into the
 * reply. A MULTI transaction concatenates the plans of its commands.
 */
export interface Plan {
  /** Every key that the operations use. */
  keys: readonly Buffer[];
  operations: Item[];
  checks?: readonly Item[];
  /**
   * True if there is one operation per key and atomicity is not required, so that the operations may be sent as several
   * transactions.
   */
  maySplit?: boolean;
  /**
   * True if the plan needs the current time, as TTL does. It is then sent through the log, because a query sees only
   * the timestamp of the last applied batch.
   */
  needsClock?: boolean;
  decode(results: ItemResult[], hasPassedChecks: boolean): string;
}

/**
 * A Redis command that needs several calls to the engine, such as SCAN. It starts after the connection's earlier
 * commands have finished, and later commands wait for it.
 */
export type Steps = (keyspace: Keyspace) => Promise<string>;

/** What a command can see of its connection. */
export interface Client {
  protocol: 2 | 3;
  name: string;
  readonly id: number;
  readonly nil: string;
  readonly payloadBytesMax: number;
  readonly isAuthenticated: boolean;
  /** True until a new node has first connected to its peers and so knows how keys map to shards. */
  readonly isLoading: boolean;
  authenticate(token: string): void;
}

export interface Command {
  /** The fewest and the most arguments after the name. */
  arity: readonly [number, number];
  /** The role that a client needs for the command; undefined if the command is allowed before authentication. */
  role: Role | undefined;
  notInMulti?: true;
  /**
   * Returns either the finished reply or the work to execute. If it returns work, it must have no side effects, because
   * a request that has to wait is compiled again.
   */
  compile(args: Buffer[], client: Client): string | Plan | Steps;
}

export const MANY = Number.POSITIVE_INFINITY;
export const RESERVED = Buffer.from('\xffsynod\0', 'latin1');
export const RESERVED_END = Buffer.from('\xffsynod\x01', 'latin1');
const INT64_LIMIT = 2n ** 63n;
/**
 * The longest time to live, about 4,000 years. Longer times are clamped to it, which keeps every expiry a safe integer.
 */
const TTL_MS_MAX = 2 ** 47;

export const command = (role: Role | undefined, least: number, most: number, compile: Command['compile']): Command => ({
  arity: [least, most],
  role,
  compile,
});

/** An argument as a lower-case word, shortened so that it can be shown in an error. */
export const word = (bytes: Buffer): string => bytes.toString('latin1', 0, 128).toLowerCase();

export function checkKey(bytes: Buffer, from = 0, to = bytes.length): void {
  if (to === from || to - from > KEY_BYTES_MAX)
    reject(`ERR a key must have 1 to ${KEY_BYTES_MAX} bytes; this one has ${to - from}`);
  if (bytes[from] === 0xff && RESERVED.compare(bytes, from, Math.min(to, from + RESERVED.length)) === 0)
    reject('ERR keys that begin with "\\xffsynod\\x00" are reserved');
}

export function int64(bytes: Buffer): bigint {
  const text = word(bytes);
  const value = /^(?:0|-?[1-9]\d{0,18})$/.test(text) ? BigInt(text) : INT64_LIMIT;
  return value >= -INT64_LIMIT && value < INT64_LIMIT ? value : reject(NOT_AN_INTEGER);
}

export type TimeUnit = 'ex' | 'px' | 'exat' | 'pxat';

export const isTimeUnit = (option: string): option is TimeUnit => /^[ep]x(?:at)?$/.test(option);

/**
 * Parses an expiry argument, and returns the milliseconds from now until that time. The result is zero or negative for
 * a time in the past.
 */
export function durationMs(bytes: Buffer, unit: TimeUnit, name: string, mustBePositive: boolean): number {
  const ms = int64(bytes) * (unit[0] === 'e' ? 1000n : 1n);
  const now = BigInt(Date.now());
  const end = unit.endsWith('at') ? ms : now + ms;
  if ((mustBePositive && ms <= 0n) || end >= INT64_LIMIT || ms < -INT64_LIMIT)
    reject(`ERR invalid expire time in '${name}' command`);
  return Math.max(-TTL_MS_MAX, Math.min(Number(end - now), TTL_MS_MAX));
}
