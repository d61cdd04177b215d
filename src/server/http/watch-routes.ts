/**
 * The HTTP routes that wait for changes in the kv store.
 *
 *   GET /news?after=<shard>:<revision>,…[&timeout=]     long poll; answers { "<shard>": <revision> }, or {} on timeout
 *   GET /watch[?prefix=][&cursor=][&initial=true]       server-sent events; a client can resume at any id (event-ids.ts)
 */
import { keysOfShards } from '../../api/routing.ts';
import { SynodError } from '../../base/errors.ts';
import { readValidUtf8 } from '../../base/valid-utf8.ts';
import { BEGIN, nextRevision } from '../../store/change-feed.ts';
import { KvCalls } from '../../store/kv-calls.ts';
import type { Watcher } from '../../store/watcher.ts';
import { KV_OK } from '../../wire/kv/single-key.ts';
import { HttpError } from '../http-error.ts';
import { unreadyShards } from '../readiness.ts';
import type { ServedHandle } from '../served-handle.ts';
import type { RouteContext } from './context.ts';
import { CursorRecords, EventIds } from './event-ids.ts';
import { EventStream } from './event-stream.ts';
import type { HttpExchange } from './exchange.ts';
import { knownRouting, storeOf } from './kv-routes.ts';
import { LoopBudget } from './loop-budget.ts';
import { StartGate } from './start-gate.ts';

/** A keep-alive message is sent at this interval, so that proxies do not close a quiet event stream. */
const KEEP_ALIVE_MS = 15_000;
const CHECK_MS = 1000;
/**
 * A watch's event stream is ended if a watched shard has no leader at this many consecutive checks. That many checks
 * take longer than a normal election, so an election alone does not end the stream.
 */
const LEADERLESS_CHECKS_MAX = 3;
/** An event with a value of at least this size is encoded once for all streams. */
const SHARED_BYTES_MIN = 4096;
const SLICE_MS = 3;
/**
 * The time that all streams of this thread share in each iteration of the event loop. Streams that start or list their
 * keys have a budget of their own, so that a change does not wait behind them.
 */
const STARTING = new LoopBudget(SLICE_MS);
const FOLLOWING = new LoopBudget(SLICE_MS);
/** This many pages take a few milliseconds, and a distant node still resumes hundreds of streams per second. */
const RESUMING = new StartGate(32);
/** A stream that loads its keys holds a page of each shard, so few of them share the thread at a time. */
const LOADING = new StartGate(8);

export async function respondWithRevisions(exchange: HttpExchange, { target, timeoutMs }: RouteContext): Promise<void> {
  const keys = keysOfShards(knownRouting(target));
  const positions = exchange
    .text('after')
    .split(',')
    .map((place) => parsePosition(place, keys.length));
  const timeout = exchange.timeout(timeoutMs);

  const polls = positions.map(([shard, after]) => {
    return { shard, poll: nextRevision(target, keys[shard] as string, after) };
  });
  let timer: NodeJS.Timeout | undefined;
  try {
    const first = polls.map(async ({ shard, poll }) => ({ [shard]: (await poll.answer).revision }));
    const end = new Promise<object>((resolve, reject) => {
      timer = setTimeout(resolve, timeout, {});
      exchange.streamSignal.addEventListener('abort', () => reject(exchange.streamSignal.reason));
    });
    exchange.json(200, await Promise.race([...first, end]));
  } finally {
    clearTimeout(timer);
    for (const { poll } of polls) poll.leave();
  }
}

function parsePosition(place: string, shards: number): [shard: number, after: number] {
  const [shard = shards, after = 0] = (/^(\d{1,5}):(\d{1,16})$/.exec(place) ?? []).slice(1).map(Number);
  if (shard < shards) return [shard, after];
  throw new HttpError(
    400,
    `Invalid after: expected shard:revision pairs such as 0:120,3:33, with shards below ${shards}`,
  );
}

export async function watchKeys(exchange: HttpExchange, context: RouteContext): Promise<void> {
  const stream = new EventStream(exchange);
  try {
    await followKeys(exchange, context, stream);
  } catch (error) {
    const { code, message, retryable } = error as SynodError;
    // A browser's EventSource stops reconnecting after any status but 200. A transient failure is therefore sent as an
    // event in a 200 response.
    const isTransient = retryable || code === 'ERR_SYNOD_CLOSED' || code === 'ERR_SYNOD_OUTCOME_UNKNOWN';
    if (!stream.isOpen && !isTransient) throw error;
    // The failure is sent twice, as an `error` event and as a `failure` event. Existing clients listen for `error`, but
    // that name is ambiguous because EventSource also fires it for connection problems.
    const data = JSON.stringify({ code, message });
    stream.write(`event: error\ndata: ${data}\n\nevent: failure\ndata: ${data}\n\n`);
  } finally {
    stream.end();
  }
}

async function followKeys(exchange: HttpExchange, context: RouteContext, stream: EventStream): Promise<void> {
  const { target, payloadBytesMax } = context;
  const { streamSignal: signal, parameters } = exchange;
  const initial = exchange.word('initial', ['false', 'true']) === 'true';
  const id = String(exchange.request.headers['last-event-id'] || parameters.get('cursor') || '');
  await STARTING.turn();
  const after = id === '' ? undefined : await resolveId(target, id, initial);
  const options = { signal, after, ...(initial ? { initial } : {}) };
  const changes = storeOf(exchange, target).watch(parameters.get('prefix') ?? '', options) as unknown as Watcher;
  changes.sharesValues = true;
  const ids = new EventIds(changes, CursorRecords.of(target), payloadBytesMax);
  const iterator = changes[Symbol.asyncIterator]();
  const leaders = checkLeaders(exchange, target, () => changes.cursor);
  let hasStarted = false;
  let leave = (): void => {};
  // A watch of thousands of shards can take longer to start than a proxy waits for the response headers, so keep-alive
  // messages begin before the watch does. Until the watch has started there is no event id to send, and the message is
  // an empty SSE comment.
  const keepAlive = setInterval(
    () => (hasStarted ? stream.send(ids.next(), () => '', FOLLOWING) : stream.write(':\n\n')),
    KEEP_ALIVE_MS,
  );
  try {
    if (after === undefined && !initial) {
      // Send an event id right away. Without one, a client that reconnects before the first change would start from
      // "now" again and miss changes.
      await changes.started.catch((error) => Promise.reject(signal.reason ?? error));
      await stream.send(ids.next(), () => 'event: cursor\ndata: {}\n', STARTING);
    }
    // The promise of the first event is wrapped, because that event may be far in the future.
    const resume = async (cursor: string): Promise<{ next: ReturnType<typeof iterator.next> }> => {
      signal.throwIfAborted();
      const first = iterator.next();
      await checkCursor(target, cursor, first);
      return { next: first };
    };
    const isResumed = after !== undefined && after !== BEGIN;
    let { next } = isResumed ? await RESUMING.run(() => resume(after)) : { next: iterator.next() };
    stream.open();
    hasStarted = true;
    let budget = FOLLOWING;
    for (let result = await next; result.done !== true; result = await next) {
      const event = result.value as WatchEvent;
      if (event.type === 'reset') {
        ids.reset();
        budget = STARTING;
      }
      const sent = stream.send(ids.next(), () => fieldsOf(event), budget);
      if (sent !== undefined) await sent;
      if (event.type === 'reset' || event.type === 'ready') leave();
      if (event.type === 'reset') leave = await LOADING.enter();
      if (event.type === 'ready') budget = FOLLOWING;
      next = iterator.next();
    }
    signal.throwIfAborted();
  } finally {
    leave();
    clearInterval(leaders);
    clearInterval(keepAlive);
    void iterator.return?.();
  }
}

async function resolveId(target: ServedHandle, id: string, initial: boolean): Promise<string> {
  const cursor = (await CursorRecords.of(target).cursorOf(id)) ?? (initial ? BEGIN : undefined);
  if (cursor !== undefined) return cursor;
  throw new SynodError(
    'ERR_SYNOD_REVISION_GONE',
    'The event id has expired. Watch with initial=true to reload the keys.',
  );
}

/**
 * Validates the cursor from which a client wants to resume a watch, before the response begins. Rejects if the cursor
 * is malformed or the changes after it are no longer available. `first` is the promise of the watch's first event.
 */
async function checkCursor(target: ServedHandle, cursor: string, first: Promise<unknown>): Promise<void> {
  first.catch(() => {});
  const routes = keysOfShards(knownRouting(target));
  const positions = cursor.split(',').map((place) => place.split(/[:.]/).map(Number));
  const calls = KvCalls.of(target);
  const pages = positions.map(async ([shard, after, skip]) => {
    if (routes[shard] === undefined || !(after >= 0 && skip >= 0)) return false;
    const page = await calls.history(routes[shard], after, skip, { timeout: CHECK_MS }).catch(() => undefined);
    return page === undefined || (page.status === KV_OK && page.revision >= after);
  });
  const allValid = Promise.all(pages).then((valid) => valid.every(Boolean) || first);
  await Promise.race([first, allValid]);
}

const leaderless = new WeakMap<ServedHandle, { at: number; shards: Set<number> }>();

/**
 * Starts a timer that ends a watch's event stream if, for several checks in a row, a watched shard has no leader known
 * to this node or has stopped on this node. The client can then reconnect to another node.
 */
function checkLeaders(exchange: HttpExchange, target: ServedHandle, cursor: () => string): NodeJS.Timeout {
  let checks = 0;
  return setInterval(() => {
    let known = leaderless.get(target);
    if (known === undefined || performance.now() - known.at > CHECK_MS / 2) {
      known = { at: performance.now(), shards: new Set(unreadyShards(target.status())) };
      leaderless.set(target, known);
    }
    const { shards } = known;
    const isAffected = (place: string): boolean => place === BEGIN || shards.has(Number.parseInt(place, 10));
    checks = shards.size > 0 && cursor().split(',').some(isAffected) ? checks + 1 : 0;
    if (checks < LEADERLESS_CHECKS_MAX) return;
    exchange.endStream(new SynodError('ERR_SYNOD_NO_LEADER', 'This node has no leader. Reconnect to another node.'));
  }, CHECK_MS);
}

type WatchEvent = { type: string; key?: string; revision?: number; isExpired?: boolean; value?: Uint8Array };

/** The encoded events of large values. The streams that receive one change get the same `value` object. */
const sharedFields = new WeakMap<Uint8Array, Buffer>();

function fieldsOf(event: WatchEvent): string | Buffer {
  const { value } = event;
  if (value === undefined || value.length < SHARED_BYTES_MIN) return encodeEvent(event);
  const fields = sharedFields.get(value) ?? Buffer.from(encodeEvent(event));
  sharedFields.set(value, fields);
  return fields;
}

function encodeEvent({ type, key, revision, isExpired, value }: WatchEvent): string {
  if (value === undefined) return `event: ${type}\ndata: ${JSON.stringify({ key, revision, isExpired })}\n`;
  return `event: ${type}\ndata: {"key":${JSON.stringify(key)},"revision":${revision},${encodeValue(value)}}\n`;
}

/** Encodes a value as a member of a JSON object: as text if it is valid UTF-8, and otherwise in base64. */
function encodeValue(value: Uint8Array): string {
  const text = readValidUtf8(value);
  if (text !== undefined) return `"value":${JSON.stringify(text)}`;
  return `"base64":"${Buffer.from(value.buffer, value.byteOffset, value.length).toString('base64')}"`;
}
