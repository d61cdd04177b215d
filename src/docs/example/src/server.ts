/** Serves the shop. With SYNOD_MEMBERS this process is one node of a cluster, and otherwise the only replica. */
import { readFileSync } from 'node:fs';
import { Readable } from 'node:stream';
import Fastify from 'fastify';
import { loadNodeConfig, openCluster, openNode, SynodError } from 'synod';
import { ZodError, z } from 'zod';
import machine, { CATALOG, checkout } from './shop.ts';

const { env } = process;
const app = Fastify({ logger: { level: 'warn' } });
const options = { machine, logger: app.log, timeoutMs: 5000 };
const shop = env.SYNOD_MEMBERS
  ? await openNode({ ...(await loadNodeConfig({ environment: env })).config, ...options })
  : await openCluster({ ...options, directory: 'data/single', replicas: 1 });

// The id becomes a part of a routing key, in which braces would select another key's data.
const orderPath = z.object({ id: z.string().regex(/^[\w-]{1,64}$/) });
const orderBody = z.object({ sku: z.enum(CATALOG), units: z.int().positive() });
const page = readFileSync(new URL('../index.html', import.meta.url));
const stop = new AbortController();

app.get('/', (_request, reply) => reply.type('text/html').send(page));
app.get('/orders', () => shop.index('byStatus').list(['open'], { limit: 20, reverse: true }).toArray());

// The caller chooses the id, so it can safely repeat a request whose answer was lost.
app.put('/orders/:id', async (request, reply) => {
  const { id } = orderPath.parse(request.params);
  const { sku, units } = orderBody.parse(request.body);
  await shop.proposeAtomic(checkout(id, sku, units), { id, idsKeptMs: 600_000 });
  return reply.code(204).send();
});

app.put('/orders/:id/payment', async (request, reply) => {
  await shop.propose(`order:${orderPath.parse(request.params).id}`, { type: 'pay' });
  return reply.code(204).send();
});

// One stream of server-sent events carries the stock of all articles.
app.get('/stock', (_request, reply) => {
  const events = new Readable({ read() {} });
  const subscriptions = CATALOG.map((sku) => shop.subscribe(`article:${sku}`, null, { signal: stop.signal }));
  events.on('close', () => {
    for (const answers of subscriptions) void answers.return?.();
  });
  const streams = CATALOG.map(async (sku, i) => {
    for await (const stock of subscriptions[i]) {
      // A browser that does not keep up reconnects, and then gets the current stock.
      if (!events.push(`data: ${JSON.stringify({ sku, ...stock })}\n\n`)) events.destroy();
    }
  });
  Promise.all(streams).then(
    () => events.push(null),
    (error) => events.destroy(error),
  );
  return reply.type('text/event-stream').header('connection', 'close').send(events);
});

app.setErrorHandler((error, _request, reply) => {
  if (error instanceof ZodError) return reply.code(400).send({ message: z.prettifyError(error) });
  if (!(error instanceof SynodError)) throw error;
  const mayRetry = error.retryable || error.code === 'ERR_SYNOD_OUTCOME_UNKNOWN';
  if (!mayRetry && error.code !== 'ERR_SYNOD_REJECTED') throw error;
  return reply.code(mayRetry ? 503 : 409).send({ code: error.machineCode, message: error.message });
});

const signaled = new Promise((resolve) => process.on('SIGINT', resolve).on('SIGTERM', resolve));
const url = await app.listen({ port: Number(env.PORT ?? 3000), host: env.HOST ?? '127.0.0.1' });
console.log(`The shop is at ${url} (process ${process.pid}).`);
await signaled;
stop.abort();
await app.close();
await shop.close();
process.exit();
