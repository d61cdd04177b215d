/** The types that define a Redis command, and the argument parsers that several commands share. */
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import type { Role } from '../../config/index.ts';
import type { ItemResult } from '../../machine/kv/protocol/decode.ts';
import type { Item } from '../../machine/kv/protocol/encode.ts';
import type { Keyspace } from './keyspace.ts';
import { NOT_AN_INTEGER, reject } from './replies.ts';

/**
 * A Redis command translated for the key-value state machine: the operations to run, and a function that turns their
 * results into the Redis reply. A MULTI transaction concatenates the plans of its commands.
 */
export interface Plan {
  /** Every key that the operations use. */
  keys: readonly Buffer[];
  operations: Item[];
  checks?: readonly Item[];
  /**
   * True if the command may be split into several transactions, for example one per shard. This requires that it has
   * one operation per key and need not be atomic, as for MGET.
   */
  maySplit?: boolean;
  /**
   * True if the command needs the current time, as TTL does. It is then sent through the replicated log to get a fresh
   * timestamp. A read that bypasses the log would see only the time of the last applied write.
   */
  needsClock?: boolean;
  decode(results: ItemResult[], hasPassedChecks: boolean): string;
}

/**
 * A Redis command that needs several calls to the engine, such as SCAN. It starts after the connection's earlier
 * commands have finished, and later commands wait for it.
 */
export type Steps = (keyspace: Keyspace) => Promise<string>;

/** The part of a client's connection that the implementation of a Redis command may use. */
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
  /** The minimum and maximum number of arguments, not counting the command name. */
  arity: readonly [number, number];
  /** The role that a client needs for the command; undefined if the command is allowed before authentication. */
  role: Role | undefined;
  notInMulti?: true;
  /**
   * Translates the command's arguments into either the finished reply (a string) or work to execute. In the second case
   * it must have no side effects, because it is called again if the request has to wait.
   */
  compile(args: Buffer[], client: Client): string | Plan | Steps;
}

export const MANY = Number.POSITIVE_INFINITY;
export const RESERVED = Buffer.from('\xffsynod\0', 'latin1');
export const RESERVED_END = Buffer.from('\xffsynod\x01', 'latin1');
const INT64_LIMIT = 2n ** 63n;
/**
 * The longest time to live of a key, about 4,000 years. Longer times are clamped to this value, so that every expiry
 * time is a safe JavaScript integer.
 */
const TTL_MS_MAX = 2 ** 47;

export const command = (role: Role | undefined, least: number, most: number, compile: Command['compile']): Command => ({
  arity: [least, most],
  role,
  compile,
});

/** Returns a command argument as a lower-case string, cut to 128 characters so that it can be quoted in an error. */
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
