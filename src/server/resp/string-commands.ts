/**
 * The Redis commands that read and write values. A condition such as SET's NX becomes a guard: an operation that skips
 * the command's other operations if the condition is false. A guard does not abort the surrounding transaction, so
 * every command also works inside MULTI.
 */
import { type ItemResult, readInspection, readLength } from '../../wire/kv/decode.ts';
import { type Item, indexIn, item } from '../../wire/kv/encode.ts';
import { KV_OVERFLOW, TTL_KEPT } from '../../wire/kv/layout.ts';
import { KV_OK } from '../../wire/kv/single-key.ts';
import {
  type Client,
  type Command,
  command,
  type Expiry,
  int64,
  isInt64,
  isTimeUnit,
  MANY,
  type Plan,
  parseExpiry,
  word,
} from './command.ts';
import { bulk, bulks, errorLine, errorReply, integer, latin1, NOT_AN_INTEGER, OK, reject, SYNTAX } from './replies.ts';

export const isOk = ({ status }: ItemResult): boolean => status === KV_OK;
/** Builds the Redis integer reply for a conditional command: 1 if its last operation took effect, and otherwise 0. */
export const lastSucceeded = (results: ItemResult[]): string => integer(Number(isOk(results[results.length - 1])));
export const absent = (key: Uint8Array): Item => item.not(item.present(key));
export const expireIn = (key: Buffer, { ms, ttl }: Expiry): Item => (ms > 0 ? item.touch(key, ttl) : item.delete(key));
export const onKey = (key: Buffer, operations: Item[], decode: Plan['decode']): Plan => ({
  keys: [key],
  operations,
  decode,
});
/**
 * Returns `operations` preceded by one guard per check. A guard makes the key-value state machine skip these operations
 * if its check fails.
 */
export const guarded = (checks: Item[], operations: Item[]): Item[] =>
  checks.length === 0
    ? operations
    : [...checks.map((check, i) => item.guard(check, checks.length - 1 - i + operations.length)), ...operations];

const valueOrNil = (client: Client, result: ItemResult): string =>
  isOk(result) ? bulk(latin1(result.value)) : client.nil;
const getThen = (client: Client, key: Buffer, ...operations: Item[]): Plan =>
  onKey(key, [item.get(key), ...operations], ([result]) => valueOrNil(client, result));
const length = (key: Buffer): Plan =>
  onKey(key, [item.inspect(key)], ([result]) => integer(isOk(result) ? readInspection(result).length : 0));

function set([key, value, ...options]: Buffer[], client: Client): Plan {
  let condition: string | undefined;
  let expiry: string | undefined;
  let time: Buffer | undefined;
  let isGet = false;
  const checks: Item[] = [];
  for (let i = 0; i < options.length; i++) {
    const option = word(options[i]);
    const hasOperand = i + 1 < options.length;
    const isCondition = option === 'nx' || option === 'xx' || (option === 'ifeq' && hasOperand);
    if (option === 'get') isGet = true;
    else if (isCondition && (condition ?? option) === option) {
      condition = option;
      if (option === 'ifeq') checks[0] = item.equals(key, options[++i]);
      else checks[0] = option === 'nx' ? absent(key) : item.present(key);
    } else if ((option === 'keepttl' || (isTimeUnit(option) && hasOperand)) && (expiry ?? option) === option) {
      expiry = option;
      if (option !== 'keepttl') time = options[++i];
    } else reject(SYNTAX);
  }
  let write = item.put(key, value, expiry === 'keepttl' ? TTL_KEPT : 0);
  if (expiry !== undefined && isTimeUnit(expiry)) {
    const { ms, ttl } = parseExpiry(time as Buffer, expiry, 'set', true);
    write = ms > 0 ? item.put(key, value, ttl) : item.delete(key);
  }
  if (isGet) return getThen(client, key, ...guarded(checks, [write]));
  return onKey(key, guarded(checks, [write]), ([first]) => (checks.length === 0 || isOk(first) ? OK : client.nil));
}

function getex([key, ...options]: Buffer[], client: Client): Plan {
  if (options.length === 0) return getThen(client, key);
  const option = word(options[0]);
  if (option === 'persist' && options.length === 1) return getThen(client, key, item.touch(key, 0));
  if (!isTimeUnit(option) || options.length !== 2) reject(SYNTAX);
  try {
    return getThen(client, key, expireIn(key, parseExpiry(options[1], option, 'getex', true)));
  } catch (error) {
    // As in Redis, an invalid expiry time is reported only if the key exists.
    return onKey(key, [item.inspect(key)], ([result]) => (isOk(result) ? errorReply(error, false) : client.nil));
  }
}

function decimalOf(delta: bigint): Buffer {
  return isInt64(delta) ? Buffer.from(`${delta}`) : reject('ERR decrement would overflow');
}

const [ONE, MINUS_ONE] = [1n, -1n].map(decimalOf);

function add(key: Buffer, decimal: Buffer): Plan {
  return onKey(key, [item.add(key, decimal)], ([result]) => {
    if (isOk(result)) return integer(latin1(result.value));
    return errorLine(result.status === KV_OVERFLOW ? 'ERR increment or decrement would overflow' : NOT_AN_INTEGER);
  });
}

function splice(key: Buffer, offset: number, value: Buffer, { payloadBytesMax }: Client): Plan {
  const tooLong = `ERR string exceeds maximum allowed size (payloadBytesMax is ${payloadBytesMax})`;
  if (offset + value.length > payloadBytesMax) reject(tooLong);
  return onKey(key, [item.splice(key, offset, value, payloadBytesMax)], ([result]) =>
    isOk(result) ? integer(readLength(result)) : errorLine(tooLong),
  );
}

function setrange([key, at, value]: Buffer[], client: Client): Plan {
  const offset = Number(int64(at));
  if (offset < 0) reject('ERR offset is out of range');
  return value.length === 0 ? length(key) : splice(key, offset, value, client);
}

/** An item's operands must be safe integers. No value is this long. */
const bounded = (index: number): number => Math.max(-(2 ** 31), Math.min(index, 2 ** 31));

function getrange([key, first, last]: Buffer[]): Plan {
  const [start, end] = [Number(int64(first)), Number(int64(last))];
  const reply = (bytes: Uint8Array): string => bulk(start < 0 && end < 0 && start > end ? '' : latin1(bytes));
  const plan = onKey(key, [item.get(key)], ([{ value }]) =>
    reply(value.subarray(indexIn(value.length, start), indexIn(value.length, end) + 1)),
  );
  plan.asQuery = onKey(key, [item.slice(key, bounded(start), bounded(end))], ([{ value }]) => reply(value));
  return plan;
}

function mset(args: Buffer[], name: 'mset' | 'msetnx'): Plan {
  if (args.length % 2 !== 0) reject(`ERR wrong number of arguments for '${name}' command`);
  const keys = args.filter((_, i) => i % 2 === 0);
  const puts = keys.map((key, i) => item.put(key, args[2 * i + 1]));
  if (name === 'mset') return { keys, operations: puts, decode: () => OK };
  return { keys, operations: guarded(keys.map(absent), puts), decode: lastSucceeded };
}

const setex = (name: string, unit: 'ex' | 'px'): Command =>
  command('write', 3, 3, ([key, time, value]) =>
    onKey(key, [item.put(key, value, parseExpiry(time, unit, name, true).ttl)], () => OK),
  );

const deleteIf = (key: Buffer, checks: Item[]): Plan => onKey(key, guarded(checks, [item.delete(key)]), lastSucceeded);

export const STRING_COMMANDS: Record<string, Command> = {
  get: command('read', 1, 1, ([key], client) => getThen(client, key)),
  mget: command('read', 1, MANY, (keys, client) => ({
    keys,
    operations: keys.map((key) => item.get(key)),
    maySplit: true,
    decode: (results) =>
      bulks(
        `*${results.length}\r\n`,
        results.map((one) => (isOk(one) ? one.value : undefined)),
        client.nil,
      ),
  })),
  strlen: command('read', 1, 1, ([key]) => length(key)),
  getrange: command('read', 3, 3, getrange),
  set: command('write', 2, MANY, set),
  setex: setex('setex', 'ex'),
  psetex: setex('psetex', 'px'),
  setnx: command('write', 2, 2, (args) => mset(args, 'msetnx')),
  mset: command('write', 2, MANY, (args) => mset(args, 'mset')),
  msetnx: command('write', 2, MANY, (args) => mset(args, 'msetnx')),
  getset: command('write', 2, 2, ([key, value], client) => getThen(client, key, item.put(key, value))),
  getdel: command('write', 1, 1, ([key], client) => getThen(client, key, item.delete(key))),
  getex: command('write', 1, MANY, getex),
  delifeq: command('write', 2, 2, ([key, value]) => deleteIf(key, [item.equals(key, value)])),
  delex: command('write', 1, 3, ([key, option, value]) => {
    if (option === undefined) return deleteIf(key, []);
    return word(option) === 'ifeq' && value !== undefined ? deleteIf(key, [item.equals(key, value)]) : reject(SYNTAX);
  }),
  incr: command('write', 1, 1, ([key]) => add(key, ONE)),
  decr: command('write', 1, 1, ([key]) => add(key, MINUS_ONE)),
  incrby: command('write', 2, 2, ([key, delta]) => add(key, decimalOf(int64(delta)))),
  decrby: command('write', 2, 2, ([key, delta]) => add(key, decimalOf(-int64(delta)))),
  // The kv machine has no decimal fractions, so this command reads, adds and writes like a script.
  incrbyfloat: command('write', 2, 2, (args) => ({
    kind: 'command',
    keys: [latin1(args[0])],
    args: ['incrbyfloat', ...args.map(latin1)],
  })),
  append: command('write', 2, 2, ([key, value], client) => splice(key, -1, value, client)),
  setrange: command('write', 3, 3, setrange),
};
