/** Parameters with ranges, bounded bodies, and errors in one form. */
import { once } from 'node:events';
import { createServer, type IncomingMessage, request, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../../src/base/errors.ts';
import { HttpExchange } from '../../../../src/server/http/exchange.ts';
import { HttpError } from '../../../../src/server/http-error.ts';

const test = suite('server/http/exchange');

let server: Server;
let serve: (exchange: HttpExchange) => void = () => {};

test.before(async () => {
  server = createServer((request: IncomingMessage, response: ServerResponse) =>
    serve(new HttpExchange(request, response)),
  );
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
});
test.after(() => {
  server.close();
});

/** Returns what `run` returns or throws for a request. */
async function ask<T>(path: string, run: (exchange: HttpExchange) => T | Promise<T>, init?: RequestInit): Promise<T> {
  const { port } = server.address() as AddressInfo;
  const result = new Promise<T>((resolve, reject) => {
    serve = (exchange) => {
      Promise.resolve()
        .then(() => run(exchange))
        .then(resolve, reject)
        .finally(() => exchange.json(200, {}));
    };
  });
  const [value] = await Promise.all([
    result,
    fetch(`http://127.0.0.1:${port}${path}`, init).then((r) => r.arrayBuffer()),
  ]);
  return value;
}

test('the path and the query parameters are separated and decoded', async () => {
  assert.is(await ask('/a?key=x%2Fy%3F', (exchange) => `${exchange.path} ${exchange.text('key')}`), '/a x/y?');
  assert.is(await ask('/a', (exchange) => exchange.integer('n', 1, 9, 5)), 5);
  assert.is(await ask('/a?n=9', (exchange) => exchange.integer('n', 1, 9, 5)), 9);
  assert.is(await ask('/a?w=b', (exchange) => exchange.word('w', ['a', 'b'])), 'b');
  assert.is(await ask('/a', (exchange) => exchange.word('w', ['a', 'b'])), 'a');
  assert.is(await ask('/a', (exchange) => exchange.timeout(7)), 7);
});

test('an integer parameter rejects values out of range, signs, fractions and words', async () => {
  for (const words of ['0', '10', '-1', '+1', '1.0', '1e0', '', '99999999999999999999']) {
    await ask(`/a?n=${encodeURIComponent(words)}`, (exchange) => exchange.integer('n', 1, 9, 5)).then(
      () => assert.unreachable(words),
      (error: HttpError) => assert.is(error.status, 400),
    );
  }
});

test('a body of any length up to the limit is read completely', async () => {
  for (const length of [0, 1, 100_000]) {
    const body = new Uint8Array(length).fill(7);
    const read = await ask('/a', (exchange) => exchange.body(100_000), { method: 'POST', body });
    assert.is(Buffer.compare(read, body), 0);
  }
});

test('errors keep their code and get the matching HTTP status', async () => {
  const { port } = server.address() as AddressInfo;
  for (const [error, status, code] of [
    [new SynodError('ERR_SYNOD_FULL', 'm'), 503, 'ERR_SYNOD_FULL'],
    [new SynodError('ERR_SYNOD_CONFIG', 'm'), 400, 'ERR_SYNOD_CONFIG'],
    [new HttpError(404, 'm'), 404, 'ERR_SYNOD_CONFIG'],
    [new Error('m'), 500, 'ERR_SYNOD_INVARIANT'],
    ['m', 500, 'ERR_SYNOD_INVARIANT'],
  ] as const) {
    serve = (exchange) => exchange.fail(error);
    const response = await fetch(`http://127.0.0.1:${port}/`);
    assert.is(response.status, status);
    assert.is(response.headers.get('retry-after'), status === 503 ? '1' : null);
    const told = (await response.json()) as { error: { code: string; message: string } };
    assert.is(told.error.code, code);
    assert.is(told.error.message, 'm');
  }
});

test('absolute request targets and media types with capitals or parameters are accepted', async () => {
  const { port } = server.address() as AddressInfo;
  const seen = new Promise<string[]>((resolve) => {
    serve = (exchange) => {
      const { authority, path, mediaType } = exchange;
      resolve([authority, path, exchange.text('key'), mediaType]);
      exchange.json(200, {});
    };
  });
  const headers = { 'content-type': 'Application/Octet-Stream; charset=binary' };
  request({ host: '127.0.0.1', port, path: 'HTTP://Localhost:1/a?key=http://b/c', headers }).end();
  assert.equal(await seen, ['Localhost:1', '/a', 'http://b/c', 'application/octet-stream']);
});

test('a second response to one request is ignored', async () => {
  const { port } = server.address() as AddressInfo;
  serve = (exchange) => {
    exchange.json(200, { first: true });
    exchange.fail(new Error('second'));
  };
  assert.equal(await (await fetch(`http://127.0.0.1:${port}/`)).json(), { first: true });
});

test.run();
