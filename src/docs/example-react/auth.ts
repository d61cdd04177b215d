import { randomUUID } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { json, kv } from 'synod';
import { db } from './db.ts';

export type User = { name: string; team: string; isManager: boolean };

const sessions = kv<User>(db, { prefix: 'session/', codec: json });

export async function userOf(request: IncomingMessage): Promise<User | undefined> {
  const token = /(?:^|; )session=([\w-]{36})(?:;|$)/.exec(request.headers.cookie ?? '')?.[1];
  return token === undefined ? undefined : (await sessions.get(token))?.value;
}

const DEMO_USERS: User[] = [
  { name: 'ann', team: 'acme', isManager: true },
  { name: 'bob', team: 'acme', isManager: false },
  { name: 'cy', team: 'zeta', isManager: true },
];

/** Asks for no password. Replace it with your own login, which must also mark the cookie `Secure`. */
export async function demoLogin(request: IncomingMessage, response: ServerResponse, head: string) {
  const user = DEMO_USERS.find(({ name }) => request.url === `/login/${name}`);
  if (!user) {
    const links = DEMO_USERS.map(({ name }) => `<p><a href="/login/${name}">Sign in as ${name}</a>`);
    return response.writeHead(200, { 'content-type': 'text/html' }).end(head + links.join(''));
  }
  const token = randomUUID();
  await sessions.put(token, user, { ttlMs: 8 * 3_600_000 });
  response.writeHead(303, { location: '/', 'set-cookie': `session=${token}; Path=/; HttpOnly; SameSite=Lax` }).end();
}
