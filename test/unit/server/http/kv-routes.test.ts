/** The typed store over HTTP: values, ETags, conditions, and changes as events. */
import type { IncomingMessage } from 'node:http';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../../src/base/errors.ts';
import { readPreconditions } from '../../../../src/server/http/preconditions.ts';
import { readRange } from '../../../../src/wire/kv/decode.ts';
import { encodeRange, encodeUpgrade } from '../../../../src/wire/kv/encode.ts';
import { KV_OK } from '../../../../src/wire/kv/single-key.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';
import { serve } from '../../../support/kv-endpoint.ts';
import { until } from '../../../support/until.ts';

const test = suite('server/http/kv-routes');

async function withServer(check: (url: string) => Promise<void>): Promise<void> {
  const { endpoint, url } = await serve();
  try {
    await check(url);
  } finally {
    await endpoint.close(10);
  }
}

test('a value comes back as it was put, with its revision as ETag', () =>
  withServer(async (url) => {
    const at = `${url}/kv/${encodeURIComponent('user/Zoë')}`;
    assert.is((await fetch(at)).status, 404);
    const put = await fetch(at, { method: 'PUT', body: Uint8Array.of(0, 255) });
    assert.equal(await put.json(), { revision: 1 });
    const got = await fetch(at);
    assert.is(got.headers.get('etag'), put.headers.get('etag'));
    assert.equal([...new Uint8Array(await got.arrayBuffer())], [0, 255]);
    assert.is((await fetch(at, { method: 'HEAD' })).status, 200);
    assert.is((await fetch(at, { method: 'DELETE' })).status, 200);
    assert.is((await fetch(at, { method: 'DELETE' })).status, 404);
  }));

test('with timeoutMs 0, a request has no limit instead of an immediate deadline', async () => {
  const { target, endpoint, url } = await serve(undefined, { timeoutMs: 0 });
  const propose = target.propose.bind(target);
  target.propose = (key, command, options) =>
    options?.timeout === 0
      ? Promise.reject(new SynodError('ERR_SYNOD_TIMEOUT', 'The deadline has passed.'))
      : propose(key, command, options);
  try {
    assert.is((await fetch(`${url}/kv/a`, { method: 'PUT', body: 'x' })).status, 200);
    const post = { method: 'POST', body: 'x', headers: { 'content-type': 'application/octet-stream' } };
    assert.is((await fetch(`${url}/propose?key=a`, post)).status, 200);
  } finally {
    await endpoint.close(10);
  }
});

test('If-Match and If-None-Match follow RFC 9110', () =>
  withServer(async (url) => {
    const put = async (headers: Record<string, string>, method = 'PUT') =>
      (await fetch(`${url}/kv/a`, { method, headers, ...(method === 'PUT' ? { body: 'x' } : {}) })).status;
    assert.is(await put({ 'if-match': '*' }), 412);
    assert.is(await put({ 'if-match': '"0"' }), 412);
    assert.is(await put({ 'if-none-match': '*' }), 200);
    assert.is(await put({ 'if-none-match': '*' }), 412);
    assert.is(await put({ 'if-match': '"1"' }), 200);
    assert.is(await put({ 'if-match': '"1"' }), 412);
    assert.is(await put({ 'if-match': '"1"' }, 'DELETE'), 412);
    assert.is(await put({ 'if-match': '"2"' }, 'DELETE'), 200);
    for (const wrong of [{ 'if-match': '1' }, { 'if-none-match': '"1" "2"' }]) assert.is(await put(wrong), 400);
    const etag = (await fetch(`${url}/kv/a`, { method: 'PUT' })).headers.get('etag') as string;
    assert.is(await put({ 'if-none-match': `"1", W/${etag}` }, 'GET'), 304);
    assert.is(await put({ 'if-none-match': '"1"' }, 'GET'), 200);
    assert.is(await put({ 'if-match': '"1"' }, 'GET'), 412);
    assert.is(await put({ 'if-match': `W/${etag}` }), 412);
    assert.is(await put({ 'if-none-match': `"1", ${etag}` }), 412);
    assert.is(await put({ 'if-match': `"x,y", ${etag}, "1"` }), 200);
    assert.is(await put({ 'if-none-match': etag }), 200);
  }));

test('an entity tag may have the 16 digits that revisions have after a restore', () => {
  const tags = '"1800000000000001", "9007199254740991", "9007199254740993"';
  const request = { headers: { 'if-match': tags, 'if-none-match': tags } } as IncomingMessage;
  const revisions = [1_800_000_000_000_001, Number.MAX_SAFE_INTEGER];
  assert.equal(readPreconditions(request), { match: revisions, noneMatch: revisions });
});

test('a range query on a shard that was never written returns no keys', () =>
  withServer(async (url) => {
    const headers = { 'content-type': 'application/octet-stream' };
    const all = encodeRange(new Uint8Array(), new Uint8Array());
    const response = await fetch(`${url}/read?key=0`, { method: 'POST', headers, body: all });
    const { status, entries } = readRange(new Uint8Array(await response.arrayBuffer()));
    assert.equal([status, entries], [KV_OK, []]);
  }));

test('a request that is repeated with its Idempotency-Key gets the first response and changes nothing', () =>
  withServer(async (url) => {
    const send = async (method: string, key: string, name: string, body?: string) => {
      const headers = { 'idempotency-key': name };
      const response = await fetch(`${url}/kv/${key}`, { method, headers, ...(body === undefined ? {} : { body }) });
      return [response.status, await response.json()];
    };
    const first = await send('PUT', 'a', 'order-17', 'x');
    await fetch(`${url}/kv/a`, { method: 'PUT', body: 'y' });
    assert.equal(await send('PUT', 'a', 'order-17', 'x'), first);
    assert.is(await (await fetch(`${url}/kv/a`)).text(), 'y');
    assert.equal((await send('PUT', 'b', 'order-17', 'z'))[0], 200, 'of another key it is another request');
    assert.is(await (await fetch(`${url}/kv/b`)).text(), 'z');
    assert.equal(await send('DELETE', 'a', 'order-18'), [200, { deleted: true }]);
    assert.equal(await send('DELETE', 'a', 'order-18'), [200, { deleted: true }]);
  }));

test('a repeat of a write that If-None-Match refused is refused again', () =>
  withServer(async (url) => {
    const put = (body: string, headers = {}) => fetch(`${url}/kv/a`, { method: 'PUT', headers, body });
    const headers = { 'idempotency-key': 'order-17', 'if-none-match': `${(await put('x')).headers.get('etag')}` };
    const responses = [await put('mine', headers), await put('y'), await put('mine', headers)];
    assert.equal(
      responses.map(({ status }) => status),
      [412, 200, 412],
    );
    assert.is((await put('mine', { ...headers, 'idempotency-key': 'order-18' })).status, 200);
  }));

test('a PUT of part of a value is rejected', () =>
  withServer(async (url) => {
    const headers = { 'content-range': 'bytes 2-3/6' };
    assert.is((await fetch(`${url}/kv/a`, { method: 'PUT', headers, body: 'cd' })).status, 400);
  }));

test('an Idempotency-Key that is reused for a different request gets 422 and changes nothing', async () => {
  const cluster = new KvCluster(1);
  cluster.apply('a', encodeUpgrade(3));
  const { endpoint, url } = await serve(cluster);
  const headers = { 'idempotency-key': 'order-17' };
  const statuses: number[] = [];
  for (const [method, query, body] of [
    ['PUT', '', 'x'],
    ['PUT', '', 'y'],
    ['PUT', '?ttlMs=5', 'x'],
    ['DELETE', ''],
    ['PUT', '', 'x'],
  ])
    statuses.push((await fetch(`${url}/kv/a${query}`, { method, headers, body: body ?? null })).status);
  const value = await (await fetch(`${url}/kv/a`)).text();
  await endpoint.close(10);
  assert.equal([statuses, value], [[200, 422, 422, 422, 200], 'x']);
});

test('a misspelled parameter is rejected, and an unrelated one is ignored', () =>
  withServer(async (url) => {
    assert.match(await (await fetch(`${url}/kv/a?ttl=5`, { method: 'PUT' })).text(), 'Did you mean ttlMs?');
    assert.is((await fetch(`${url}/watch?prefx=a`)).status, 400);
    assert.is((await fetch(`${url}/kv/a?_=1&nocache=2&t=3`)).status, 404);
  }));

test('a parameter of another route, or a repeated one, is rejected', () =>
  withServer(async (url) => {
    const noise = Array.from({ length: 20 }, (_, n) => `_${n}=1`).join('&');
    for (const [method, target, text] of [
      ['GET', '/watch?key=cart/ann', 'The parameters are prefix, '],
      ['GET', `/watch?${noise}&key=cart/ann`, 'The parameters are prefix, '],
      ['GET', '/kv/a?ttlMs=5', 'The parameters are consistency, '],
      ['DELETE', '/kv/a?ttlMs=5', 'The parameters are timeout, '],
      ['GET', '/routing?shard=1', 'This route has none'],
      ['GET', '/watch?prefix=a&prefix=b', 'prefix is repeated'],
    ]) {
      const response = await fetch(url + target, { method });
      assert.is(response.status, 400, target);
      assert.match(await response.text(), text);
    }
    assert.is((await fetch(`${url}/kv/a?prefix=a`, { method: 'HEAD' })).status, 400);
    assert.is((await fetch(`${url}/kv/a?timeout=9000&v=1&v=2`, { method: 'HEAD' })).status, 404);
  }));

test('every GET may have a timeout, a consistency and the token of a gateway', () =>
  withServer(async (url) => {
    await fetch(`${url}/kv/a`, { method: 'PUT', body: 'x' });
    for (const path of ['/kv/a', '/watch', '/healthz', '/routing']) {
      const response = await fetch(`${url}${path}?timeout=9000&consistency=stale&token=jwt`);
      assert.is(response.status, 200, path);
      await response.body?.cancel();
    }
  }));

test('a write with any unknown parameter is rejected, and changes nothing', () =>
  withServer(async (url) => {
    await fetch(`${url}/kv/a`, { method: 'PUT', body: 'old' });
    const headers = { 'content-type': 'application/octet-stream' };
    for (const [method, target, name] of [
      ['PUT', '/kv/a?if=17', 'if'],
      ['PUT', '/kv/a?expiresAt=1', 'expiresAt'],
      ['DELETE', '/kv/a?b', 'b'],
      ['POST', '/propose?key=a&id=order-1', 'id'],
      ['POST', '/read?key=a&b', 'b'],
    ]) {
      const response = await fetch(url + target, { method, headers, body: 'new' });
      const { error } = (await response.json()) as { error: { message: string } };
      assert.is(response.status, 400);
      assert.match(error.message, `Unknown parameter "${name}". The parameters are `);
    }
    assert.is(await (await fetch(`${url}/kv/a`)).text(), 'old');
  }));

test('a long poll times out even if garbage is collected while it waits', () =>
  withServer(async (url) => {
    setFlagsFromString('--expose-gc');
    const collector = setInterval(runInNewContext('gc'), 40);
    const response = await fetch(`${url}/news?after=0:0&timeout=150`).finally(() => clearInterval(collector));
    assert.equal(await response.json(), {});
  }));

test('a long poll is answered when a shard changes or its timeout passes', () =>
  withServer(async (url) => {
    const ask = async (query: string): Promise<[number, object]> => {
      const response = await fetch(`${url}/news?${query}`);
      return [response.status, (await response.json()) as object];
    };
    await fetch(`${url}/kv/0`, { method: 'PUT', body: 'x' });
    await fetch(`${url}/kv/1`, { method: 'PUT', body: 'x' });
    const [status, news] = await ask('after=0:0,1:0');
    assert.is(status, 200);
    assert.is(Object.keys(news).length, 1);
    assert.equal(await ask(`after=${Object.entries(news)[0]?.join(':')}&timeout=1`), [200, {}]);
    for (const wrong of ['after=2:0', 'after=x', 'after=', 'other=1']) assert.is((await ask(wrong))[0], 400);
  }));

test('invalid requests are rejected with an explanation', () =>
  withServer(async (url) => {
    const statusOf = async (path: string, method = 'GET') => (await fetch(url + path, { method })).status;
    assert.is(await statusOf('/kv/'), 400);
    assert.is(await statusOf('/kv/%ff'), 400);
    assert.is(await statusOf(`/kv/${'k'.repeat(2000)}`), 400);
    assert.is(await statusOf('/kv/a', 'PATCH'), 405);
    assert.is(await statusOf('/kv/a?ttlMs=0', 'PUT'), 400);
    assert.is(await statusOf('/watch?cursor=nonsense'), 400);
    assert.is(await statusOf('/watch?cursor=0:999.0,1:999.0'), 410);
  }));

test('changes arrive as events, and a stream resumes after the last event id', () =>
  withServer(async (url) => {
    const put = (key: string, body: string | Uint8Array<ArrayBuffer>) =>
      fetch(`${url}/kv/${key}`, { method: 'PUT', body });
    await put('a', 'first');
    const events = async (path: string, count: number): Promise<string[]> => {
      const response = await fetch(url + path);
      let text = '';
      for await (const chunk of response.body as unknown as AsyncIterable<Uint8Array>) {
        text += new TextDecoder().decode(chunk);
        if (text.split('\n\n').length > count) break;
      }
      return text.split('\n\n').slice(0, count);
    };
    const [reset, first, ready] = await events('/watch?initial=true', 3);
    assert.match(reset as string, /event: reset/);
    assert.match(first as string, /event: put\ndata: \{"key":"a","revision":1,"value":"first"\}/);
    const cursor = /id: (.*)/.exec(ready as string)?.[1] as string;
    await put('a', Uint8Array.of(255));
    await fetch(`${url}/kv/a`, { method: 'DELETE' });
    const later = await events(`/watch?cursor=${cursor}`, 2);
    assert.match(later[0] as string, /"base64":"\/w=="/);
    assert.match(later[1] as string, /event: delete\ndata: \{"key":"a","revision":3,"isExpired":false\}/);
  }));

test('an open stream does not delay closing the endpoint', async () => {
  const { target, endpoint, url } = await serve();
  const { body } = await fetch(`${url}/watch`);
  let isClosed = false;
  const closing = endpoint.close(60_000).then(() => (isClosed = true));
  target.read = () => Promise.reject(new SynodError('ERR_SYNOD_CLOSED', 'Closed.'));
  let text = '';
  for await (const chunk of body as unknown as AsyncIterable<Uint8Array>) text += new TextDecoder().decode(chunk);
  assert.match(text, /ERR_SYNOD_CLOSED/);
  await until(() => isClosed, 1000);
  await closing;
});

test('a stream does not retain the values that it has sent', () =>
  withServer(async (url) => {
    const warnings: Error[] = [];
    const note = (warning: Error): unknown => warnings.push(warning);
    process.on('warning', note);
    const { body } = await fetch(`${url}/watch`);
    const value = 'x'.repeat(60_000);
    for (let i = 0; i < 20; i++) await fetch(`${url}/kv/a`, { method: 'PUT', body: value });
    let length = 0;
    for await (const chunk of body as unknown as AsyncIterable<Uint8Array>)
      if ((length += chunk.length) > 20 * value.length) break;
    process.off('warning', note);
    assert.equal(warnings, []);
  }));

test.run();
