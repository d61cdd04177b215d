/** Serves the shop. With SYNOD_MEMBERS this process is one node of a cluster, and otherwise the only replica. */
import { readFileSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import Fastify from 'fastify';
import { loadNodeConfig, openCluster, openNode, SynodError } from 'synod';
import { ZodError, z } from 'zod';
import machine from './shop.ts';

const { env } = process;
const app = Fastify({ logger: { level: 'warn' } });
const options = { machine, logger: app.log, timeoutMs: 2000 };
const shop = env.SYNOD_MEMBERS
  ? await openNode({ ...(await loadNodeConfig({ environment: env })).config, ...options })
  : await openCluster({ ...options, directory: 'data/single', replicas: 1 });

// The id becomes a part of a routing key, which must have no brace.
const orderPath = z.object({ id: z.string().regex(/^[\w-]{1,64}$/) });
const orderBody = z.object({ sku: z.string().max(64), units: z.int().positive() });
const file = (name: string) => readFileSync(new URL(`../${name}`, import.meta.url));

// A proxy's error can look like the shop's, but says nothing about the order. This header tells them apart.
app.addHook('onRequest', async (_request, reply) => void reply.header('x-shop', '1'));
app.get('/', (_request, reply) => reply.type('text/html').send(file('index.html')));
app.get('/stream.js', (_request, reply) => reply.type('text/javascript').send(file('stream.js')));
app.get('/orders', () => shop.index('byStatus').list(['open'], { limit: 100 }).toArray());

app.put('/orders/:id', async (request) => {
  const { id } = orderPath.parse(request.params);
  return { status: await shop.propose(`order:${id}`, { type: 'checkout', ...orderBody.parse(request.body) }) };
});

app.put('/orders/:id/payment', async (request) => {
  const { id } = orderPath.parse(request.params);
  return { status: await shop.propose(`order:${id}`, { type: 'pay' }) };
});

app.get('/orders/:id', async (request, reply) => {
  const { id } = orderPath.parse(request.params);
  return (await shop.read(`order:${id}`, null)) ?? reply.code(404).send({ message: 'This order does not exist.' });
});

app.setErrorHandler((error, request, reply) => {
  if (error instanceof ZodError) return reply.code(400).send({ message: z.prettifyError(error) });
  if (!(error instanceof SynodError)) throw error;
  const { code, machineCode, message } = error;
  if (error.retryable || code === 'ERR_SYNOD_OUTCOME_UNKNOWN')
    return reply.code(503).send({ message: 'The service does not answer.' });
  const isRefusal = ['INVALID', 'EXISTS', 'SOLD_OUT', 'NOT_OPEN'].includes(`${machineCode}`);
  if (isRefusal) return reply.code(409).send({ code: machineCode, message });
  request.log.error(error);
  return reply.code(500).send({ message: 'The request failed.' });
});

const streams = new Map<ServerResponse, { return(): unknown }>();
const send = (stream: ServerResponse, update: object) =>
  new Promise((resolve) => stream.write(`data: ${JSON.stringify(update)}\n\n`, resolve));

app.get('/events', { exposeHeadRoute: false }, async (_request, reply) => {
  // A pipelined request has no socket yet. It would get no 'close' event, and so keep its subscription forever.
  if (!reply.raw.socket) return reply.code(400).send();
  const headers = { 'content-type': 'text/event-stream', 'x-accel-buffering': 'no', connection: 'close' };
  const stream = reply.hijack().raw.writeHead(200, headers);
  const pages = shop.subscribe('page', null);
  streams.set(stream, pages);
  stream.on('close', () => {
    // A write to a broken connection may never finish, so this cannot be left to the loop.
    streams.delete(stream);
    void pages.return();
  });
  try {
    // The loop waits for each write, so a slow browser skips to the newest page.
    for await (const page of pages) await send(stream, { page });
  } finally {
    streams.delete(stream);
    stream.end();
  }
});

// A subscription waits silently through an outage, so the streams also carry the leader, which is 0 if there is none.
setInterval(() => {
  const status = shop.status();
  const cluster = 'id' in status ? { node: status.id, leader: status.shards[0].leader } : { node: 1, leader: 1 };
  for (const stream of streams.keys()) if (!stream.writableNeedDrain) void send(stream, { cluster });
}, 250);

const signaled = new Promise((resolve) => process.on('SIGINT', resolve).on('SIGTERM', resolve));
const url = await app.listen({ port: Number(env.PORT ?? 3000), host: env.HOST ?? '127.0.0.1' });
console.log(`The shop is at ${url} (process ${process.pid}).`);

await signaled;
for (const pages of streams.values()) pages.return();
setTimeout(() => app.server.closeAllConnections(), options.timeoutMs + 1000);
await app.close();
await shop.close();
process.exit();
