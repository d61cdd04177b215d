/** Checks the sessions of the example rooms in virtual time. `npm run verify -- react` does the rest. */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { compileFunction } from 'node:vm';
import { transformSync } from 'esbuild';
import * as synod from 'synod';
import { openTestCluster } from 'synod/testing';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';

const HOUR_MS = 3_600_000;

interface Auth {
  userOf(request: object): Promise<{ name: string } | undefined>;
  demoLogin(request: object, response: object, head: string): Promise<unknown>;
}

/** Loads auth.ts with `db` in place of the example's cluster. */
function loadAuth(db: unknown): Auth {
  const source = readFileSync(new URL('../../../../src/docs/example-react/auth.ts', import.meta.url), 'utf8');
  const given: Record<string, unknown> = { synod, './db.ts': { db } };
  const module = { exports: {} };
  const { code } = transformSync(source, { loader: 'ts', format: 'cjs' });
  compileFunction(code, ['module', 'require'])(
    module,
    (name: string) => given[name] ?? createRequire(import.meta.url)(name),
  );
  return module.exports as Auth;
}

const test = suite('integration/examples/rooms');

test('a session of the rooms ends eight hours after the sign-in', async () => {
  await using db = await openTestCluster();
  const { demoLogin, userOf } = loadAuth(db);
  const request = { url: '/login/ann', headers: { cookie: '' } };
  const writeHead = (_status: number, headers: Record<string, string>) => {
    [request.headers.cookie] = headers['set-cookie'].split(';');
    return { end() {} };
  };
  await demoLogin(request, { writeHead }, '');
  await db.advance(7.9 * HOUR_MS);
  assert.is((await userOf(request))?.name, 'ann');
  await db.advance(0.2 * HOUR_MS);
  assert.is(await userOf(request), undefined);
});

test.run();
