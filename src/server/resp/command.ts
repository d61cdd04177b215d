/** The types that define a Redis command, and the argument parsers that several commands share. */

import { KEY_BYTES_MAX } from '../../base/limits.ts';
import type { Role } from '../../config/index.ts';
import type { ItemResult } from '../../wire/kv/decode.ts';
import { calendar, type Item } from '../../wire/kv/encode.ts';
import type { Glob } from './glob.ts';
import { latin1, NOT_AN_INTEGER, type Reply, reject } from './replies.ts';
import type { ScriptCache } from './scripts/cache.ts';
import type { Call } from './scripts/protocol.ts';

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
  /** A cheaper plan with the same reply, which cannot pass through the log or be part of a transaction or script. */
  asQuery?: Plan | undefined;
  decode(results: ItemResult[], hasPassedChecks: boolean): Reply;
}

/**
 * A Redis command that needs several calls to the engine, such as SCAN. It starts after the connection's earlier
 * commands have finished, and later commands wait for it. `signal` is aborted when the connection closes.
 */
export type Steps = (keyspace: KeyspaceCalls, signal: AbortSignal) => Promise<Reply>;

/** The calls that visit every shard. Keys are the client's keys in `database`. */
export interface KeyspaceCalls {
  scan(database: number, cursor: string, glob: Glob, count: number): Promise<Reply>;
  keys(database: number, glob: Glob): Promise<Reply>;
  count(database: number): Promise<number>;
  clear(databases: readonly number[], signal: AbortSignal): Promise<void>;
}

/** The part of a client's connection that the implementation of a Redis command may use. */
export interface Client {
  protocol: 2 | 3;
  name: string;
  database: number;
  readonly scripts: ScriptCache;
  readonly id: number;
  readonly nil: string;
  readonly payloadBytesMax: number;
  readonly isAuthenticated: boolean;
  /** Says why the client is not authenticated. */
  readonly denial: Error;
  /** True while the node does not know how keys map to shards: before it has met its peers, and during resharding. */
  readonly isLoading: boolean;
  authenticate(token: string): void;
  authorize(command: string, role: Role): void;
}

export interface Command {
  /** The minimum and maximum number of arguments, not counting the command name. */
  arity: readonly [number, number];
  /** The role that a client needs for the command; undefined if the command is allowed before authentication. */
  role: Role | undefined;
  notInMulti?: true;
  inScript?: true;
  /**
   * Translates the command's arguments into either the finished reply (a string) or work to execute. In the second case
   * it must have no side effects, because it is called again if the request has to wait.
   */
  compile(args: Buffer[], client: Client): string | Plan | Steps | Call;
}

export const MANY = Number.POSITIVE_INFINITY;
const RESERVED = Buffer.from('\xffsynod\0', 'latin1');
const INT64_LIMIT = 2n ** 63n;
const SHORT_DIGITS_MAX = 15;
const ZERO = 48;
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

const WORD_LENGTH_MAX = 128;
const LOWER_CASE_BIT = 0x20;
/** Recent words of letters alone, by a hash. Decoding a name takes longer than most commands. */
const recentWords: string[] = new Array(1024).fill('');

/** Returns `bytes[from, to)` as a lower-case string, cut short so that it can be quoted in an error. */
export function wordAt(bytes: Buffer, from: number, to: number): string {
  const length = Math.min(to - from, WORD_LENGTH_MAX);
  let hash = 0;
  for (let i = 0; i < length; i++) hash = (31 * hash + (bytes[from + i] | LOWER_CASE_BIT)) & (recentWords.length - 1);
  const known = recentWords[hash];
  let same = 0;
  while (same < known.length && same < length && known.charCodeAt(same) === (bytes[from + same] | LOWER_CASE_BIT))
    same += 1;
  if (same === length && same === known.length) return known;
  const text = bytes.toString('latin1', from, from + length).toLowerCase();
  if (/^[a-z]+$/.test(text)) recentWords[hash] = text;
  return text;
}

export const word = (bytes: Buffer): string => wordAt(bytes, 0, bytes.length);

/** Validates the client's key `bytes[from, to)`, which is stored after a prefix of `prefixBytes` bytes. */
export function checkKey(bytes: Buffer, from: number, to: number, prefixBytes: number): void {
  const bytesMax = KEY_BYTES_MAX - prefixBytes;
  if (to === from || to - from > bytesMax)
    reject(`ERR a key must have 1 to ${bytesMax} bytes; this one has ${to - from}`);
  if (bytes[from] === 0xff && RESERVED.compare(bytes, from, Math.min(to, from + RESERVED.length)) === 0)
    reject('ERR keys that begin with "\\xffsynod\\x00" are reserved');
}

export const isInt64 = (value: bigint): boolean => value >= -INT64_LIMIT && value < INT64_LIMIT;

/** Parses a positive integer that is too short to overflow in any unit, or returns undefined. It spares a BigInt. */
function parseShort(bytes: Uint8Array, from = 0, to = bytes.length): number | undefined {
  if (to === from || to - from > SHORT_DIGITS_MAX || bytes[from] === ZERO) return undefined;
  let value = 0;
  for (let i = from; i < to; i++) {
    const digit = bytes[i] - ZERO;
    if (digit < 0 || digit > 9) return undefined;
    value = 10 * value + digit;
  }
  return value;
}

export function parseInt64(bytes: Uint8Array): bigint | undefined {
  const short = parseShort(bytes);
  if (short !== undefined) return BigInt(short);
  const text = latin1(bytes.subarray(0, 32));
  return /^(?:0|-?[1-9]\d{0,18})$/.test(text) && isInt64(BigInt(text)) ? BigInt(text) : undefined;
}

export const int64 = (bytes: Buffer): bigint => parseInt64(bytes) ?? reject(NOT_AN_INTEGER);

export type TimeUnit = 'ex' | 'px' | 'exat' | 'pxat';

export const isTimeUnit = (option: string): option is TimeUnit =>
  option === 'ex' || option === 'px' || option === 'exat' || option === 'pxat';

export interface Expiry {
  /** The milliseconds until the key expires. It is zero or negative for a time in the past. */
  ms: number;
  /** The operand for a write, if `ms` is positive: that time to live, or the date for an absolute time. */
  ttl: number;
}

/** Returns the `ttl` that `parseExpiry` gives for the duration `bytes[from, to)`, or 0 unless that is short and positive. */
export const parseShortTtl = (bytes: Buffer, from: number, to: number, unit: 'ex' | 'px'): number =>
  Math.min((parseShort(bytes, from, to) ?? 0) * (unit === 'ex' ? 1000 : 1), TTL_MS_MAX);

export function parseExpiry(bytes: Buffer, unit: TimeUnit, name: string, mustBePositive: boolean): Expiry {
  const scale = unit === 'ex' || unit === 'exat' ? 1000 : 1;
  const isDate = unit === 'exat' || unit === 'pxat';
  const short = parseShort(bytes);
  if (short === undefined) {
    const exact = int64(bytes) * BigInt(scale);
    const end = isDate ? exact : BigInt(Date.now()) + exact;
    if ((mustBePositive && exact <= 0n) || end >= INT64_LIMIT || exact < -INT64_LIMIT)
      reject(`ERR invalid expire time in '${name}' command`);
  }
  const now = isDate ? Date.now() : 0;
  const left = Math.max(-TTL_MS_MAX, Math.min((short ?? Number(int64(bytes))) * scale - now, TTL_MS_MAX));
  return { ms: left, ttl: isDate ? calendar(now + left) : left };
}
