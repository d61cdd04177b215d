import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { TRPCError } from '@trpc/server';
import { applyWSSHandler } from '@trpc/server/adapters/ws';
import { type WebSocket, WebSocketServer } from 'ws';
import { demoLogin, type User, userOf } from './auth.ts';
import { db } from './db.ts';
import { explain, router } from './router.ts';

const { HOST = '127.0.0.1', PORT = '3000', ORIGIN = `http://${HOST}:${PORT}` } = process.env;
const isDemo = process.argv.includes('--demo');
const script = readFileSync(new URL('bundle.js', import.meta.url));
const head = '<!doctype html><html lang="en"><meta name="viewport" content="width=device-width"><title>Rooms</title>';
// The encoded text is safe in a path and in an attribute.
const labelOf = ({ name, team }: User) => `${new URLSearchParams({ name, team })}`;

async function answer(request: IncomingMessage, response: ServerResponse) {
  const send = (type: string, body: string | Buffer, status = 200) =>
    response.writeHead(status, { 'content-type': `${type}; charset=utf-8`, 'cache-control': 'no-store' }).end(body);
  response.setHeader('content-security-policy', "default-src 'self'; frame-ancestors 'none'");
  const [path] = request.url!.split('?');
  if (path === '/bundle.js') return send('text/javascript', script);
  if (path === '/signed-out')
    return send(
      'text/html',
      `${head}<p>You were signed out. An action that was waiting may not have been carried out.
      <p><a href="/">Continue</a>`,
    );
  if (path.startsWith('/login')) {
    if (isDemo) return demoLogin(request, response, head);
    return send('text/html', `${head}<p>This server has no login yet. Start it with --demo, or add your own.`, 404);
  }
  if (path !== '/') return response.writeHead(404).end('Not found');
  const user = await userOf(request);
  if (!user) return response.writeHead(303, { location: '/login' }).end();
  send(
    'text/html',
    `${head}<body data-user="${labelOf(user)}" data-origin="${ORIGIN}"><main id="root"></main><script src="/bundle.js"></script>`,
  );
}

const server = createServer((request, response) =>
  answer(request, response).catch(() => response.writeHead(503).end('The service does not answer.')),
);

const wss = new WebSocketServer({
  server,
  maxPayload: 64 * 1024,
  // A query could make tRPC put off `createContext`, and a header `Host` that makes no URL would end the process.
  verifyClient: ({ req: { headers, url } }: { req: IncomingMessage }) =>
    headers.origin === ORIGIN && /^\/trpc\/[^?]+$/.test(url!) && URL.canParse(`http://${headers.host}`),
});

/** Ends the connection if its user's session ends or changes. */
async function supervise(socket: WebSocket, request: IncomingMessage, user: User) {
  while (socket.readyState === socket.OPEN) {
    await sleep(10_000, null, { ref: false });
    const current = await userOf(request).catch(() => user); // If the lookup fails, the user stays signed in.
    // tRPC does not wait for a browser that has stopped reading, so its answers would fill the memory.
    if (!isDeepStrictEqual(current, user) || socket.bufferedAmount > 4_000_000) socket.terminate();
  }
}

applyWSSHandler({
  wss,
  router,
  keepAlive: { enabled: true, pingMs: 20_000, pongWaitMs: 10_000 },
  async createContext({ req: request, res: socket }) {
    const user = await userOf(request).catch((error) => {
      socket.terminate(); // The browser connects again, whereas an error would end its hooks.
      throw error;
    });
    // The path names the user who loaded the page. After a sign-in in another tab, the cookie is someone else's.
    if (!user || request.url !== `/trpc/${labelOf(user)}`) {
      socket.close(4401);
      throw new TRPCError({ code: 'UNAUTHORIZED' });
    }
    void supervise(socket, request, user);
    return { user };
  },
  onError({ error }) {
    if (explain(error).reason === 'INTERNAL_SERVER_ERROR') console.error(error);
  },
});

const signaled = new Promise((resolve) => process.on('SIGINT', resolve).on('SIGTERM', resolve));
// The WebSocket server repeats the errors of the HTTP server.
wss.on('error', async ({ message }) => {
  console.error(`${message}. To use another port, set PORT.`);
  await db.close();
  process.exit(1);
});
await new Promise<void>((resolve) => server.listen(Number(PORT), HOST, resolve));
console.log(`The rooms are at ${ORIGIN}`);

await signaled;
// The WebSockets end first, or each hook would get an error and stay ended. Browsers repeat unanswered commands.
wss.close();
for (const socket of wss.clients) socket.terminate();
setTimeout(() => server.closeAllConnections(), 3000).unref();
await once(server.close(), 'close');
await db.close();
