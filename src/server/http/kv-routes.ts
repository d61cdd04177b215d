/**
 * The typed store over HTTP, for programs that speak nothing else. A key stands in the path, percent-encoded; its revision is the ETag.
 *
 *   GET    /kv/<key>[?consistency=][&timeout=]                 the value as it is, or 404
 *   PUT    /kv/<key>[?ttlMs=][&timeout=]                       body: the value;  If-Match: "7" or *, If-None-Match: *  ─▶ 412 where it does not hold
 *                                                              Idempotency-Key: a repeated request is answered as the first, and changes nothing
 *   DELETE /kv/<key>[?timeout=]                                If-Match as above
 *   GET    /news?after=<shard>:<revision>,…[&timeout=]        waits until one of the shards has moved on: { "<shard>": <revision> }
 *   GET    /watch[?prefix=][&cursor=][&initial=true]           server-sent events; each one's id is a cursor, which Last-Event-ID brings back
 */
import type { ServerResponse } from 'node:http';
import { bytes } from '../../api/codecs.ts';
import type { ReadOptions } from '../../api/options.ts';
import type { Routing } from '../../api/routing.ts';
import { SynodError } from '../../base/errors.ts';
import { ChangeFeeds } from '../../client/store/change-feed.ts';
import { type ByteHost, keysOfShards } from '../../client/store/kv-calls.ts';
import { kv } from '../../client/store/open.ts';
import { TTL_MS_MAX } from '../../client/store/operations.ts';
import type { Expected } from '../../client/store/types.ts';
import type { ClientTarget, RouteContext } from './context.ts';
import { HttpError, type HttpExchange } from './exchange.ts';

export const KV_PATH = '/kv/';

const BINARY = 'application/octet-stream';
/** The first is meant where none is named. */
const CONSISTENCIES = ['linearizable', 'lease', 'session', 'stale'];
const METHODS = 'GET, HEAD, PUT, DELETE';
/** A comment now and then keeps proxies from closing a quiet connection. */
const QUIET_MS = 15_000;

/** Values as they are: what they mean is known to whoever put them. */
const storeOf = (target: ByteHost) => kv(target, { codec: bytes });

export async function serveKey(exchange: HttpExchange, context: RouteContext): Promise<void> {
  const { method } = exchange.request;
  const key = keyOf(exchange.path);
  if (method === 'GET' || method === 'HEAD') await get(exchange, context, key);
  else if (method === 'PUT') await put(exchange, context, key);
  else if (method === 'DELETE') await remove(exchange, context, key);
  else throw new HttpError(405, `${KV_PATH}<key> wants ${METHODS}`, METHODS);
}

function keyOf(path: string): string {
  try {
    return decodeURIComponent(path.slice(KV_PATH.length));
  } catch {
    throw new HttpError(400, 'the key is not percent-encoded UTF-8');
  }
}

const etagOf = (revision: number): Record<string, string> => ({ etag: `"${revision}"` });

async function get(exchange: HttpExchange, { target, timeoutMs }: RouteContext, key: string): Promise<void> {
  const consistency = exchange.word('consistency', CONSISTENCIES) as NonNullable<ReadOptions['consistency']>;
  const options = { consistency, timeout: exchange.timeout(timeoutMs), signal: exchange.signal };
  const entry = await storeOf(target).get(key, options);
  if (entry === undefined) throw new HttpError(404, 'there is no such key');
  exchange.answer(200, BINARY, entry.value, etagOf(entry.revision));
}

async function put(exchange: HttpExchange, context: RouteContext, key: string): Promise<void> {
  const { target, timeoutMs, payloadBytesMax } = context;
  const expected = expectedOf(exchange);
  const ttlMs = exchange.integer('ttlMs', 1, TTL_MS_MAX, 0);
  const timeout = exchange.timeout(timeoutMs);
  const value = await exchange.body(payloadBytesMax);
  const options = { timeout, signal: exchange.signal, ...namedBy(exchange), ...(ttlMs === 0 ? {} : { ttlMs }) };
  const store = storeOf(target);
  const revision =
    expected === undefined
      ? await store.put(key, value, options)
      : await store.put(key, value, { ...options, if: expected });
  if (revision === undefined) throw new HttpError(412, 'the key is not as it was expected: nothing was written');
  exchange.answer(200, 'application/json', `${JSON.stringify({ revision })}\n`, etagOf(revision));
}

async function remove(exchange: HttpExchange, { target, timeoutMs }: RouteContext, key: string): Promise<void> {
  const expected = expectedOf(exchange);
  const options = { timeout: exchange.timeout(timeoutMs), signal: exchange.signal, ...namedBy(exchange) };
  const isGone = await storeOf(target).delete(key, expected === undefined ? options : { ...options, if: expected });
  if (!isGone && expected !== undefined) throw new HttpError(412, 'the key is not as it was expected');
  if (!isGone) throw new HttpError(404, 'there is no such key');
  exchange.json(200, { deleted: true });
}

/** What `If-Match` and `If-None-Match` expect of the key. */
function expectedOf(exchange: HttpExchange): Expected<Uint8Array> | undefined {
  const { 'if-match': match, 'if-none-match': noneMatch } = exchange.request.headers;
  if (noneMatch !== undefined) {
    if (noneMatch === '*' && match === undefined) return 'absent';
    throw new HttpError(400, 'If-None-Match: * alone is understood here');
  }
  if (match === undefined) return undefined;
  if (match === '*') return 'present';
  const revision = /^"(\d{1,15})"$/.exec(match)?.[1];
  if (revision === undefined) throw new HttpError(400, 'If-Match: one ETag as this endpoint gave it, or *');
  return Number(revision);
}

/** The client's own name for a request, so that it takes effect once however often it is sent. */
function namedBy({ request }: HttpExchange): { id?: string } {
  const id = request.headers['idempotency-key'];
  return id === undefined || id === '' ? {} : { id: String(id) };
}

export function knownRouting({ routing }: ClientTarget): Routing {
  if (!(routing instanceof Promise)) return routing;
  throw new SynodError('ERR_SYNOD_NO_LEADER', 'This new node has not met the others yet: try again.');
}

/** Answered once a shard has moved on from the revision that the client knows, or with nothing when its time is over. */
export async function tellNews(exchange: HttpExchange, { target, timeoutMs }: RouteContext): Promise<void> {
  const keys = keysOfShards(knownRouting(target));
  const places = exchange
    .text('after')
    .split(',')
    .map((place) => placeIn(place, keys.length));
  const timeout = exchange.timeout(timeoutMs);
  const feeds = ChangeFeeds.of(target);
  const listener = {};
  const questions = places.map(([shard, after]) => {
    const question = feeds.next(keys[shard] as string, { after, skip: 0 }, listener);
    return { shard, question };
  });
  const end = AbortSignal.any([exchange.signal, AbortSignal.timeout(timeout)]);
  try {
    const first = questions.map(async ({ shard, question }) => ({ [shard]: (await question.answer).revision }));
    const isOver = new Promise<object>((resolve) => end.addEventListener('abort', () => resolve({}), { once: true }));
    exchange.json(200, await Promise.race([...first, isOver]));
  } finally {
    for (const { question } of questions) question.leave(listener);
  }
}

function placeIn(place: string, shards: number): [shard: number, after: number] {
  const [shard = shards, after = 0] = (/^(\d{1,4}):(\d{1,16})$/.exec(place) ?? []).slice(1).map(Number);
  if (shard < shards) return [shard, after];
  throw new HttpError(400, 'after: places as 0:120,3:33 are allowed, of shards that there are');
}

/** Changes as server-sent events, until the client closes. */
export async function watchKeys(exchange: HttpExchange, { target }: RouteContext): Promise<void> {
  const cursor = exchange.request.headers['last-event-id'] ?? exchange.parameters.get('cursor') ?? undefined;
  const isInitial = exchange.word('initial', ['false', 'true']) === 'true';
  const prefix = exchange.parameters.get('prefix') ?? '';
  const changes = storeOf(target).watch(prefix, {
    signal: exchange.signal,
    after: String(cursor ?? '') === '' ? undefined : String(cursor),
    ...(isInitial ? { initial: true } : {}),
  });
  const response = exchange.stream('text/event-stream');
  const timer = setInterval(() => response.write(':\n\n'), QUIET_MS);
  try {
    for await (const change of changes) {
      const { type, value, ...rest } = change as { type: string; value?: Uint8Array };
      const data = JSON.stringify(value === undefined ? rest : { ...rest, ...contentOf(value) });
      const isTaken = response.write(`id: ${changes.cursor}\nevent: ${type}\ndata: ${data}\n\n`);
      if (!isTaken && !response.destroyed) await roomIn(response);
    }
  } catch (error) {
    const { code, message } = error as { code?: string; message: string };
    response.write(`event: error\ndata: ${JSON.stringify({ code, message })}\n\n`);
  } finally {
    clearInterval(timer);
    response.end();
  }
}

/** Resolves when the reader has caught up, or is gone. */
function roomIn(response: ServerResponse): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      response.off('drain', done).off('close', done);
      resolve();
    };
    response.on('drain', done).on('close', done);
  });
}

/** A value that is a text as it is; any other in base64. */
function contentOf(value: Uint8Array): { value: string } | { base64: string } {
  try {
    return { value: new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(value) };
  } catch {
    return { base64: Buffer.from(value).toString('base64') };
  }
}
