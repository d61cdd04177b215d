/** Event streams: resuming, their budget, revoked access and nodes without a leader. */
import { get, type IncomingMessage, ServerResponse } from 'node:http';
import { setImmediate as turn } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Authorizer, digestOf } from '../../../../src/server/auth.ts';
import { HttpServer } from '../../../../src/server/http/server.ts';
import { kv } from '../../../../src/store/open.ts';
import { serve } from '../../../support/kv-endpoint.ts';
import { until } from '../../../support/until.ts';
import { VirtualTimers } from '../../../support/virtual-timers.ts';

const test = suite('server/http/watch-routes');
let served: Awaited<ReturnType<typeof serve>>;
test.before.each(async () => {
  served = await serve();
});
test.after.each(() => served.endpoint.close(10));

async function readUntil({ body }: Response, pattern: RegExp): Promise<RegExpExecArray> {
  let text = '';
  for await (const chunk of body as unknown as AsyncIterable<Uint8Array>) {
    text += Buffer.from(chunk).toString();
    const found = pattern.exec(text);
    if (found !== null) return found;
  }
  throw new Error(`The stream ended without ${pattern}: ${text}`);
}

test('a reader that reconnects before its first change misses nothing', async () => {
  const first = await fetch(`${served.url}/watch`);
  assert.is(first.headers.get('x-accel-buffering'), 'no');
  const [, id] = await readUntil(first, /^id: (.+)\n/m);
  await fetch(`${served.url}/kv/key`, { method: 'PUT', body: 'while away' });
  const [, value] = await readUntil(
    await fetch(`${served.url}/watch`, { headers: { 'last-event-id': id } }),
    /"value":"(.*)"/,
  );
  assert.is(value, 'while away');
});

test('streams that start together get all keys, in large writes, and leave time to the event loop', async () => {
  const [streams, keys] = [6, 2000];
  await Promise.all(Array.from({ length: keys }, (_, i) => kv(served.target).put(`item/${i}`, 'x')));
  // On this clock, the encoding of an event takes 10 µs, and nothing else takes any time.
  const { stringify } = JSON;
  const { write } = ServerResponse.prototype;
  const startMs = performance.now();
  let [events, writes, mostPerIteration] = [0, 0, 0];
  performance.now = () => startMs + events / 100;
  JSON.stringify = (...args: [unknown]) => {
    if (typeof args[0] === 'string' && args[0].startsWith('item/')) events += 1;
    return stringify(...args);
  };
  ServerResponse.prototype.write = function (this: ServerResponse, ...args: [string]) {
    writes += 1;
    return Reflect.apply(write, this, args);
  };
  try {
    const read = async () => (await readUntil(await fetch(`${served.url}/watch?initial=true`), /event: ready/)).input;
    const texts = Promise.all(Array.from({ length: streams }, read));
    let isOver = false;
    const end = (): void => {
      isOver = true;
    };
    texts.then(end, end);
    while (!isOver) {
      const before = events;
      await turn();
      mostPerIteration = Math.max(mostPerIteration, events - before);
    }
    for (const text of await texts) assert.is(new Set(text.match(/"item\/\d+"/g)).size, keys);
  } finally {
    Reflect.deleteProperty(performance, 'now');
    JSON.stringify = stringify;
    ServerResponse.prototype.write = write;
  }
  // One slice may end and the next may begin between two readings.
  assert.ok(mostPerIteration <= 2 * 301, `${mostPerIteration} events in one iteration`);
  assert.ok(writes < events / 10, `${writes} writes for ${events} events`);
});

test('only a few streams load their keys at a time, and all get their turn', async () => {
  await served.endpoint.close(10);
  // The timers do not advance, so that no read gives up its place on a slow host. They cover only a server that starts later.
  using _time = new VirtualTimers();
  served = await serve();
  const { target, url } = served;
  await kv(target).put('{a}key', 'value');
  const read = target.read.bind(target);
  const held: (() => void)[] = [];
  target.read = (...args) => new Promise<void>((go) => held.push(go)).then(() => read(...args));
  const open = (): Promise<IncomingMessage> =>
    new Promise((resolve) => get(`${url}/watch?prefix={a}&initial=true`, { agent: false }, resolve));
  const streams = await Promise.all(Array.from({ length: 50 }, open));
  const texts = streams.map(() => '');
  for (const [i, stream] of streams.entries())
    stream.on('data', (chunk) => {
      texts[i] += chunk;
    });
  await until(() => texts.every((text) => text.includes('event: reset')));
  assert.is(held.length, 8);
  target.read = read;
  for (const go of held) go();
  await until(() => texts.every((text) => /"value":"value".*event: ready/s.test(text)));
  for (const stream of streams) stream.destroy();
});

test('surplus streams get 503 while calls and probes are served', async () => {
  const listen = { host: '127.0.0.1', port: 0 };
  const endpoint = await HttpServer.open({
    target: served.target,
    listen,
    payloadBytesMax: 99,
    timeoutMs: 1000,
    streamsMax: 1,
  });
  const open = await fetch(`${endpoint.url}/watch`);
  const surplus = await fetch(`${endpoint.url}/watch`);
  assert.equal([open.status, surplus.status], [200, 503]);
  assert.match(await surplus.text(), 'client.streamsMax (1)');
  assert.is((await fetch(`${endpoint.url}/healthz`)).status, 200);
  assert.is((await fetch(`${endpoint.url}/kv/a`, { method: 'PUT' })).status, 200);
  await endpoint.close(10);
});

test('revoking a token ends its stream', async () => {
  const entry = { name: 'reader', role: 'read', token: digestOf('secret') } as const;
  served.endpoint.renewAccess(new Authorizer([entry], 'test'));
  const stream = await fetch(`${served.url}/watch`, { headers: { authorization: 'Bearer secret' } });
  served.endpoint.renewAccess(new Authorizer([], 'test'));
  assert.match(await stream.text(), /event: failure\ndata: \{"code":"ERR_SYNOD_ACCESS"/);
});

test('a stream ends when its node has no leader', async () => {
  const stream = await fetch(`${served.url}/watch`);
  Object.assign(served.target, { status: () => ({ shards: [{ shard: 1, leader: -1 }] }) });
  assert.match(await stream.text(), /ERR_SYNOD_NO_LEADER/);
});

test('streams share the encoded event of a large value, and equal values keep their own keys', async () => {
  const streams = await Promise.all([1, 2, 3].map(() => fetch(`${served.url}/watch`)));
  const body = 'x'.repeat(10_000);
  const { write } = ServerResponse.prototype;
  const large: unknown[] = [];
  ServerResponse.prototype.write = function (this: ServerResponse, ...args: [string]) {
    if (args[0].length > body.length) large.push(args[0]);
    return Reflect.apply(write, this, args);
  };
  try {
    for (const key of ['{a}1', '{a}2']) await fetch(`${served.url}/kv/${key}`, { method: 'PUT', body });
    const event = (n: number) => `id: .+\nevent: put\ndata: {"key":"{a}${n}","revision":\\d+,"value":"${body}"}\n\n`;
    for (const stream of streams) await readUntil(stream, new RegExp(event(1) + event(2)));
  } finally {
    ServerResponse.prototype.write = write;
  }
  assert.ok(large.every(Buffer.isBuffer));
  assert.ok(new Set(large).size < large.length);
});

test.run();
