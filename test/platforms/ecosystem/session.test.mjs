import { once } from 'node:events';
import { promisify } from 'node:util';
import fastifyCookie from '@fastify/cookie';
import fastifySession from '@fastify/session';
import express from 'express';
import session from 'express-session';
import Fastify from 'fastify';
import { expressSessionStore, fastifySessionStore } from 'synod/session';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { KINDS, openHost } from './hosts.mjs';

const secret = 'a secret of at least thirty-two characters';
const cookie = { secure: false, maxAge: 3_600_000 };
const visit = (request) => {
  request.session.visits = (request.session.visits ?? 0) + 1;
  return `${request.session.visits}`;
};

const APPS = {
  async express(host) {
    const store = expressSessionStore(session, host, { prefix: 'express/' });
    const server = express()
      .use(session({ secret, cookie, store, resave: false, saveUninitialized: false }))
      .get('/', (request, response) => response.send(visit(request)))
      .get('/logout', (request, response) => request.session.destroy(() => response.end()))
      .listen(0, '127.0.0.1');
    await once(server, 'listening');
    return { store, url: `http://127.0.0.1:${server.address().port}`, close: () => server.close() };
  },
  async fastify(host) {
    const store = fastifySessionStore(host, { prefix: 'fastify/' });
    const app = Fastify({ forceCloseConnections: true });
    await app.register(fastifyCookie).register(fastifySession, { secret, cookie, store });
    app.get('/', visit).get('/logout', (request) => request.session.destroy().then(() => ''));
    return { store, url: await app.listen({ port: 0, host: '127.0.0.1' }), close: () => app.close() };
  },
};

describe.each(KINDS)('%s', (kind) => {
  let opened;
  beforeAll(async () => {
    opened = await openHost(kind);
  });
  afterAll(() => opened.close());

  test.each(Object.keys(APPS))('two instances of %s share a session until logout', async (name) => {
    const [first, second] = [await APPS[name](opened.host), await APPS[name](opened.host)];
    const response = await fetch(first.url);
    const headers = { cookie: response.headers.get('set-cookie').split(';')[0] };
    const text = async (url) => (await fetch(url, { headers })).text();
    expect([await response.text(), await text(second.url), await text(first.url)]).toEqual(['1', '2', '3']);
    expect((await promisify(first.store.all)()).map(({ visits }) => visits)).toEqual([3]);
    await text(`${second.url}/logout`);
    expect(await promisify(first.store.length)()).toBe(0);
    expect(await text(first.url)).toBe('1');
    await Promise.all([first.close(), second.close()]);
  });
});
