/** A Redis endpoint on kv machines in this thread, a real redis-server, and raw requests for both. */
import { spawn, spawnSync } from 'node:child_process';
import { connect } from 'node:net';
import type { SecureContextOptions } from 'node:tls';
import * as fc from 'fast-check';
import { SynodError } from '../../src/base/errors.ts';
import { REPLY_BYTES_MAX } from '../../src/base/limits.ts';
import { LATEST_LEVEL } from '../../src/base/rules.ts';
import { RedisListener } from '../../src/server/resp/listener.ts';
import { RespServer, type RespServerOptions } from '../../src/server/resp/server.ts';
import { KvCluster } from './kv-cluster.ts';
import { freePorts } from './node-process.ts';
import { until } from './until.ts';

export const HAS_REDIS = spawnSync('redis-server', ['--version']).status === 0;
export const host = '127.0.0.1';
const listeners: RedisListener[] = [];

export async function closeEndpoints(): Promise<void> {
  await Promise.all(listeners.splice(0).map((listener) => listener.close(100)));
}

/** Opens an endpoint on a new cluster with this many shards, or as a further node of an existing one. */
export async function serve(
  shards: number | KvCluster = 1,
  options: Partial<RespServerOptions> = {},
  tls?: SecureContextOptions,
) {
  const cluster = typeof shards === 'number' ? new KvCluster(shards).logRules(LATEST_LEVEL) : shards;
  const target = Object.assign(cluster.process(), {
    status: () => ({ shards: [] }),
    packBytesMax: 1 << 16,
  });
  const read = target.read.bind(target);
  target.read = async (...call) => {
    const reply = await read(...call);
    if (reply.length >= REPLY_BYTES_MAX) throw new SynodError('ERR_SYNOD_PAYLOAD_TOO_LARGE', 'The reply is too large.');
    return reply;
  };
  const server = new RespServer({ target, payloadBytesMax: 1 << 16, timeoutMs: 30_000, ...options });
  const listener = await RedisListener.open(server, { host, port: 0 }, tls);
  listeners.push(listener);
  return { cluster, target, server, url: listener.url, port: listener.address.port, close: () => listener.close(100) };
}

export async function startRedis(): Promise<{ port: number; stop(): void }> {
  const [port] = await freePorts(1);
  const redis = spawn('redis-server', ['--bind', host, '--port', `${port}`, '--save', ''], { stdio: 'ignore' });
  const stop = (): void => void redis.kill('SIGKILL');
  await until(() => exchange(port, pipeline()).then(Boolean, () => false)).catch((error) => {
    stop();
    throw error;
  });
  return { port, stop };
}

export const encode = (words: readonly string[]): string =>
  `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`;
/** Encodes commands, given as words or as a line, and a final QUIT. */
export const pipeline = (...lines: (string | string[])[]): string =>
  [...lines, 'QUIT'].map((line) => encode(typeof line === 'string' ? line.split(' ') : line)).join('');

/** Returns everything that the server sends until it closes the connection. */
export async function exchange(port: number, input: string): Promise<string> {
  const socket = connect(port, host).setEncoding('latin1');
  socket.write(input, 'latin1');
  return (await socket.toArray()).join('');
}

/** The choices for each one-letter word of a form. */
const WORDS: Record<string, string[]> = {
  k: ['a', 'b', 'c\xff'],
  v: ['', '1', '007', 'text', '9223372036854775807', '-5'],
  n: ['0', '1', '-2', '3', 'x'],
  t: ['100000000', '0', '-1', 'x'],
  o: ['NX', 'XX', 'GET', 'KEEPTTL'],
  d: ['0', '1', '15'],
  f: ['0.5', '-2.25', '1e2', '.5', 'inf', 'x', ''],
  p: ['a*', '[^ac]', '[b-b]', 'c?'],
};
/** INCRBYFLOAT has a key of its own, because Redis would round the sum with a 64-bit integer. */
export const FORMS =
  `GET k|SET k v|SET k v o|SET k v o o|SET k v EX t|SET k v EXAT 1|SETNX k v|SETEX k t v|GETSET k v|GETDEL k|
GETEX k PERSIST|GETEX k EX t|MGET k k|MSET k v k v|MSETNX k v k v|STRLEN k|APPEND k v|SETRANGE k n v|GETRANGE k n n|INCR k|DECRBY k v|
DEL k k|EXISTS k k|TYPE k|RENAME k k|RENAMENX k k|COPY k k|COPY k k REPLACE|EXPIRE k t|EXPIRE k t NX|EXPIRE k t XX|
EXPIRE k 1000 GT|EXPIRE k 900000000 LT|PERSIST k|PING|GET|INCRBYFLOAT sum f`.split(/\|\n?/);

export const commandLine = (forms: string[]) =>
  fc
    .constantFrom(...forms)
    .chain((form) => fc.tuple(...form.split(' ').map((word) => fc.constantFrom(...(WORDS[word] ?? [word])))))
    .map((words) => words.join(' '));
