// A typed client that is generated from /openapi.json, and real responses checked against its schemas.
import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import Ajv from 'ajv/dist/2020.js';
import openapiTS, { astToString } from 'openapi-typescript';
import { kv, openCluster, openNode } from 'synod';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';

const PROGRAM = `
import createClient from 'openapi-fetch';
import type { paths } from './api.js';

export async function run(baseUrl: string) {
  const api = createClient<paths>({ baseUrl });
  const path = { key: 'user/Zoë' };
  const headers = { 'content-type': 'application/octet-stream' };
  const put = await api.PUT('/kv/{key}', { params: { path }, headers, body: 'hello', bodySerializer: (text) => text });
  const revision: number = put.data!.revision;
  const got = await api.GET('/kv/{key}', { params: { path, query: { consistency: 'lease' } }, parseAs: 'text' });
  const stale = await api.DELETE('/kv/{key}', { params: { path, header: { 'If-Match': \`"\${revision + 1}"\` } } });
  const code: string = stale.error!.error.code;
  const status = (await api.GET('/status')).data!;
  const host: string = 'members' in status ? status.members[0].host : '';
  const kind: 'node' | 'replica' = (await api.GET('/overview')).data!.kind;
  // @ts-expect-error The field does not exist.
  status.workers[0].flushSeconds;
  // @ts-expect-error The value is not a consistency.
  () => api.GET('/kv/{key}', { params: { path, query: { consistency: 'eventual' } } });
  return { value: got.data, code, host, kind };
}`;

let node;
let description;
const get = async (path) => (await fetch(node.clientUrl + path)).json();

beforeAll(async () => {
  const [listen, members] = ['127.0.0.1:0', '1@127.0.0.1:1'];
  const listeners = { listen, client: { listen }, monitorListen: listen };
  node = await openNode({ id: 1, members, ...listeners, durability: 'memory', shards: 4, bootstrap: true });
  await node.ready();
  await kv(node).put('a', 'x');
  await vi.waitUntil(async () => (await get('/overview')).kind === 'node', { timeout: 50_000 });
  description = await get('/openapi.json');
});
afterAll(() => node.close());

test('the generated client compiles in strict mode and talks to a node', async () => {
  mkdirSync('generated', { recursive: true });
  writeFileSync('generated/api.d.ts', astToString(await openapiTS(structuredClone(description))));
  writeFileSync('generated/program.ts', PROGRAM);
  const flags = ['--strict', '--module', 'nodenext', '--target', 'esnext', '--skipLibCheck'];
  execFileSync('npx', ['tsc', ...flags, 'generated/program.ts'], { stdio: 'inherit' });
  const { run } = await import(/* @vite-ignore */ `${process.cwd()}/generated/program.js`);
  const expected = { value: 'hello', code: 'ERR_SYNOD_PRECONDITION', host: '127.0.0.1', kind: 'node' };
  expect(await run(node.clientUrl)).toEqual(expected);
});

test('the responses of a node, and the status of a cluster, match their schemas', async () => {
  const ajv = new Ajv({ strict: false, allErrors: true });
  const errorsOf = (path, value) => {
    const { schema } = description.paths[path].get.responses[200].content['application/json'];
    return ajv.validate({ ...schema, components: description.components }, value) ? [] : ajv.errors;
  };
  for (const path of ['/status', '/overview', '/readyz', '/healthz', '/routing'])
    expect(errorsOf(path, await get(path)), path).toEqual([]);
  const cluster = await openCluster({ durability: 'memory', shards: 4 });
  await kv(cluster).put('a', 'x');
  const status = JSON.parse(JSON.stringify(cluster.status()));
  await cluster.close();
  expect(errorsOf('/status', status)).toEqual([]);
  expect(errorsOf('/status', { ...status, workers: [{}] })).not.toEqual([]);
});
