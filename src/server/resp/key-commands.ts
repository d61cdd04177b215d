/** The Redis commands that work on keys: existence, expiry, renaming and listing. */
import { readInspection } from '../../wire/kv/decode.ts';
import { type Item, item } from '../../wire/kv/encode.ts';
import {
  type Client,
  type Command,
  command,
  int64,
  MANY,
  type Plan,
  parseExpiry,
  type Steps,
  type TimeUnit,
  word,
} from './command.ts';
import { checkDatabase, DATABASES } from './databases.ts';
import { Glob } from './glob.ts';
import { array, bulk, errorLine, integer, OK, reject, SYNTAX } from './replies.ts';
import { absent, expireIn, guarded, isOk, lastSucceeded, onKey } from './string-commands.ts';

const NO_SUCH_KEY = errorLine('ERR no such key');
const ALL = Buffer.from('*');

const countKeys = (role: 'read' | 'write', operation: (key: Buffer) => Item): Command =>
  command(role, 1, MANY, (keys) => ({
    keys,
    operations: keys.map((key) => operation(key)),
    maySplit: true,
    decode: (results) => integer(results.filter(isOk).length),
  }));

const expire = (name: string, unit: TimeUnit): Command =>
  command('write', 2, MANY, (args) => {
    const [key, time] = args;
    if (args.length === 2) return onKey(key, [expireIn(key, parseExpiry(time, unit, name, false))], lastSucceeded);
    const rest = args.slice(2);
    const unknown = rest.find((option) => !/^(?:nx|xx|gt|lt)$/.test(word(option)));
    if (unknown !== undefined) reject(`ERR Unsupported option ${unknown.toString('latin1', 0, 128)}`);
    const options = new Set(rest.map(word));
    if (options.has('nx') && options.size > 1)
      reject('ERR NX and XX, GT or LT options at the same time are not compatible');
    if (options.has('gt') && options.has('lt')) reject('ERR GT and LT options at the same time are not compatible');
    const expiry = parseExpiry(time, unit, name, false);
    const { ms, ttl } = expiry;
    const checks: Item[] = [];
    if (options.has('nx')) checks.push(item.expiryIs(key, 0));
    if (options.has('xx')) checks.push(item.not(item.expiryIs(key, 0)));
    if (options.has('gt')) checks.push(item.expiresWithin(key, Math.max(ms, 0)));
    if (options.has('lt')) checks.push(item.not(item.expiresWithin(key, Math.max(ms + 1, 0))));
    // The same date is neither later nor earlier, even if the clocks of this node and the leader differ.
    if (ms > 0 && ttl < 0 && (options.has('gt') || options.has('lt'))) checks.push(item.not(item.expiryIs(key, ttl)));
    return onKey(key, guarded(checks, [expireIn(key, expiry)]), lastSucceeded);
  });

const timeToLive = (unitMs: number, isAbsolute: boolean): Command =>
  command('read', 1, 1, (keys) => ({
    keys,
    operations: [item.inspect(keys[0])],
    needsClock: true,
    decode: ([result]) => {
      if (!isOk(result)) return integer(-2);
      const { remainingMs, expiresAt = Date.now() + remainingMs } = readInspection(result);
      return integer(remainingMs < 0 ? -1 : Math.round((isAbsolute ? expiresAt : remainingMs) / unitMs));
    },
  }));

function rename([from, to]: Buffer[], isOnlyIfNew: boolean): Plan {
  const move = from.equals(to) ? item.inspect(from) : item.move(from, to);
  return {
    keys: [from, to],
    operations: [item.inspect(from), ...guarded(isOnlyIfNew ? [absent(to)] : [], [move])],
    decode: (results) => (isOk(results[0]) ? (isOnlyIfNew ? lastSucceeded(results) : OK) : NO_SUCH_KEY),
  };
}

function copy([from, to, ...options]: Buffer[], { database }: Client): Plan {
  let isReplace = false;
  for (let i = 0; i < options.length; i++) {
    if (word(options[i]) === 'replace') isReplace = true;
    else if (word(options[i]) !== 'db' || i + 1 === options.length) reject(SYNTAX);
    else if (checkDatabase(int64(options[++i])) !== database) reject('ERR COPY cannot copy to another database');
  }
  if (from.equals(to)) reject('ERR source and destination objects are the same');
  const operations = guarded(isReplace ? [] : [absent(to)], [item.copy(from, to)]);
  return { keys: [from, to], operations, decode: lastSucceeded };
}

function scan([cursor, ...options]: Buffer[], { database }: Client): Steps {
  let [pattern, count, type]: [Buffer, number, string] = [ALL, 10, 'string'];
  for (let i = 0; i < options.length; i += 2) {
    const option = i + 1 < options.length ? word(options[i]) : '';
    if (option === 'match') pattern = options[i + 1];
    else if (option === 'count') count = Number(int64(options[i + 1]));
    else if (option === 'type') type = word(options[i + 1]);
    else reject(SYNTAX);
    if (count < 1) reject(SYNTAX);
  }
  const glob = new Glob(pattern);
  return async (keyspace) =>
    type === 'string' ? keyspace.scan(database, word(cursor), glob, count) : array([bulk('0'), array([])]);
}

const spanningShards = (...definition: Parameters<typeof command>): Command => ({
  ...command(...definition),
  notInMulti: true,
});

const flush = (isAll: boolean): Command =>
  spanningShards('operate', 0, 1, ([mode], { database }) => {
    if (mode !== undefined && !/^a?sync$/.test(word(mode))) reject(SYNTAX);
    const databases = isAll ? Array.from({ length: DATABASES }, (_, i) => i) : [database];
    return (keyspace, signal) => keyspace.clear(databases, signal).then(() => OK);
  });

export const KEY_COMMANDS: Record<string, Command> = {
  exists: countKeys('read', item.inspect),
  touch: countKeys('read', item.inspect),
  del: countKeys('write', item.delete),
  unlink: countKeys('write', item.delete),
  type: command('read', 1, 1, ([key]) =>
    onKey(key, [item.inspect(key)], ([result]) => (isOk(result) ? '+string\r\n' : '+none\r\n')),
  ),
  expire: expire('expire', 'ex'),
  pexpire: expire('pexpire', 'px'),
  expireat: expire('expireat', 'exat'),
  pexpireat: expire('pexpireat', 'pxat'),
  persist: command('write', 1, 1, ([key]) =>
    onKey(key, guarded([item.not(item.expiryIs(key, 0))], [item.touch(key, 0)]), lastSucceeded),
  ),
  ttl: timeToLive(1000, false),
  pttl: timeToLive(1, false),
  expiretime: timeToLive(1000, true),
  pexpiretime: timeToLive(1, true),
  rename: command('write', 2, 2, (args) => rename(args, false)),
  renamenx: command('write', 2, 2, (args) => rename(args, true)),
  copy: command('write', 2, MANY, copy),
  scan: spanningShards('read', 1, MANY, scan),
  keys: spanningShards('read', 1, 1, ([pattern], { database }) => {
    const glob = new Glob(pattern);
    return (keyspace) => keyspace.keys(database, glob);
  }),
  dbsize: spanningShards(
    'read',
    0,
    0,
    (_, { database }) =>
      async (keyspace) =>
        integer(await keyspace.count(database)),
  ),
  flushdb: flush(false),
  flushall: flush(true),
};
