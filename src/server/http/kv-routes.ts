/**
 * The kv store over plain HTTP. The key is percent-encoded in the path, and its revision is the ETag.
 *
 *   GET    /kv/<key>[?consistency=][&timeout=]     the value; 304, 404 or 412
 *   PUT    /kv/<key>[?ttlMs=][&timeout=]           the body is the value; 412
 *   DELETE /kv/<key>[?timeout=]                    404 or 412
 *
 * The values of a store-backed machine need `?machineValues=true`.
 * A write that is repeated with the same `Idempotency-Key` gets the first response and changes nothing.
 */

import { bytes } from '../../api/codecs/codecs.ts';
import type { CallOptions, ReadOptions } from '../../api/options.ts';
import type { Routing } from '../../api/routing.ts';
import { returnBuffer } from '../../base/buffer-pool.ts';
import { SynodError } from '../../base/errors.ts';
import { isPromise } from '../../base/promises.ts';
import { kv } from '../../store/open.ts';
import { TTL_MS_MAX } from '../../store/operations.ts';
import type { Expected, PutOptions, Store } from '../../store/types.ts';
import { HttpError } from '../http-error.ts';
import type { ServedHandle } from '../served-handle.ts';
import type { RouteContext } from './context.ts';
import type { HttpExchange } from './exchange.ts';
import { matches, readPreconditions } from './preconditions.ts';
import { idOf } from './request-id.ts';

export const KV_PATH = '/kv/';

const BINARY = 'application/octet-stream';
/** The allowed values of the `consistency` parameter. The first is the default. */
const CONSISTENCIES = ['linearizable', 'lease', 'session', 'stale'];
const METHODS = 'GET, HEAD, PUT, DELETE';

type ByteStore = Store<{ [key: string]: Uint8Array }>;
const plainStores = new WeakMap<ServedHandle, ByteStore>();
const toolStores = new WeakMap<ServedHandle, ByteStore>();

export function storeOf(exchange: HttpExchange, target: ServedHandle): ByteStore {
  const machineValues = exchange.word('machineValues', ['false', 'true']) === 'true';
  const stores = machineValues ? toolStores : plainStores;
  if (!stores.has(target)) stores.set(target, kv(target, { codec: bytes, machineValues }));
  return stores.get(target) as ByteStore;
}

export async function serveKey(exchange: HttpExchange, context: RouteContext): Promise<void> {
  const { method } = exchange.request;
  const key = keyOf(exchange.path);
  if (method === 'GET' || method === 'HEAD') await get(exchange, context, key);
  else if (method === 'PUT') await put(exchange, context, key);
  else if (method === 'DELETE') await remove(exchange, context, key);
  else throw new HttpError(405, `${KV_PATH}<key> accepts only ${METHODS}.`, METHODS);
}

function keyOf(path: string): string {
  try {
    return decodeURIComponent(path.slice(KV_PATH.length));
  } catch {
    throw new HttpError(400, 'Invalid key: expected percent-encoded UTF-8.');
  }
}

const etagOf = (revision: number): Record<string, string> => ({ etag: `"${revision}"` });

async function get(exchange: HttpExchange, { target, timeoutMs }: RouteContext, key: string): Promise<void> {
  const consistency = exchange.word('consistency', CONSISTENCIES) as NonNullable<ReadOptions['consistency']>;
  const options = { consistency, timeout: exchange.timeout(timeoutMs), signal: exchange.signal };
  const { match, noneMatch } = readPreconditions(exchange.request);
  const entry = await storeOf(exchange, target).get(key, options);
  if (entry === undefined) throw notFound();
  if (match !== undefined && !matches(match, entry.revision)) throw preconditionFailed();
  const isUnchanged = noneMatch !== undefined && matches(noneMatch, entry.revision);
  if (isUnchanged) exchange.answer(304, BINARY, '', etagOf(entry.revision));
  else exchange.answerRead(BINARY, entry.value, etagOf(entry.revision));
}

async function put(exchange: HttpExchange, context: RouteContext, key: string): Promise<void> {
  const { target, timeoutMs, payloadBytesMax } = context;
  if (exchange.request.headers['content-range'] !== undefined)
    throw new HttpError(400, 'Content-Range is not supported, because a PUT replaces the value. Send all of it.');
  const ttlMs = exchange.integer('ttlMs', 1, TTL_MS_MAX, 0);
  const call = { timeout: exchange.timeout(timeoutMs), signal: exchange.signal };
  const value = await exchange.body(payloadBytesMax);
  const store = storeOf(exchange, target);
  for (const condition of await conditionsOf(exchange, store, key, call)) {
    const options: PutOptions = { ...call, ...condition, ...(ttlMs === 0 ? {} : { ttlMs }) };
    const revision: number | undefined = await store.put(key, value, options);
    if (revision === undefined) continue;
    returnBuffer(value);
    exchange.answer(200, 'application/json', `{"revision":${revision}}\n`, etagOf(revision));
    return;
  }
  throw preconditionFailed();
}

async function remove(exchange: HttpExchange, { target, timeoutMs }: RouteContext, key: string): Promise<void> {
  const call = { timeout: exchange.timeout(timeoutMs), signal: exchange.signal };
  const store = storeOf(exchange, target);
  for (const condition of await conditionsOf(exchange, store, key, call)) {
    if (await store.delete(key, { ...call, ...condition })) return exchange.json(200, { deleted: true });
    if (condition.if === undefined) throw notFound();
  }
  throw preconditionFailed();
}

/**
 * Translates the `If-Match` and `If-None-Match` headers into a list of write conditions. The caller attempts the write
 * with each condition in turn until an attempt succeeds. An empty list means that the precondition has already failed.
 *
 * These steps are not atomic, but they are safe because a key's revision only rises. Trying the `If-Match` revisions in
 * ascending order therefore cannot miss a match, and a key cannot return to an earlier revision listed in
 * `If-None-Match`.
 */
async function conditionsOf(
  { request }: HttpExchange,
  store: ByteStore,
  key: string,
  call: CallOptions,
): Promise<{ if?: Expected<Uint8Array>; id?: string }[]> {
  const { match, noneMatch } = readPreconditions(request);
  const id = idOf(request);
  const named = (attempt: number) => (id === '' ? {} : { id: attempt === 0 ? id : `${id}\n${attempt}` });
  if (noneMatch === '*') return match === undefined ? [{ if: 'absent', ...named(0) }] : [];
  // The checks have ids too, so that a repeat of a refused request is refused again.
  for (const revision of noneMatch ?? []) {
    const options = id === '' ? call : { ...call, id: `${id}\nnot ${revision}` };
    if ((await store.atomic().check(key, revision).commit(options)).ok) return [];
  }
  if (match === undefined) return [named(0)];
  if (match === '*') return [{ if: 'present', ...named(0) }];
  return match.map((revision, attempt) => ({ if: revision, ...named(attempt) }));
}

const notFound = (): SynodError => new SynodError('ERR_SYNOD_NOT_FOUND', 'The key does not exist.');

const preconditionFailed = (): SynodError =>
  new SynodError('ERR_SYNOD_PRECONDITION', 'The key does not satisfy If-Match or If-None-Match. Nothing was changed.');

export function knownRouting({ routing }: ServedHandle): Routing {
  if (!isPromise(routing)) return routing;
  throw new SynodError(
    'ERR_SYNOD_NO_LEADER',
    'This node has not connected to its peers yet, or is being resharded. Try again.',
  );
}
