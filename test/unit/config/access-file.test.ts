/** Tests the access file. Errors must give the file and line, but never the value. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { readAccessFile } from '../../../src/config/access-file.ts';

const test = suite('config/access-file');

const DIGEST = 'ab'.repeat(32);
let home = '';
test.before(() => {
  home = mkdtempSync(join(tmpdir(), 'synod-access-'));
});
test.after(() => rmSync(home, { recursive: true, force: true }));

function read(text: string): ReturnType<typeof readAccessFile> {
  const path = join(home, 'access.yaml');
  writeFileSync(path, text);
  return readAccessFile(path);
}

async function refusal(text: string): Promise<string> {
  try {
    await read(text);
  } catch (error) {
    return (error as Error).message.replace(home, '');
  }
  throw new Error(`taken: ${text}`);
}

test('an entry identifies a client by token digest or by certificate name', async () => {
  const text = `a: { role: write, token: 'sha256:${DIGEST.toUpperCase()}' }\nb: { role: read, certificate: B.example.org }\n`;
  assert.equal(await read(text), [
    { name: 'a', role: 'write', token: DIGEST },
    { name: 'b', role: 'read', certificate: 'b.example.org' },
  ]);
  assert.equal(await read(''), []);
});

test('an invalid entry is reported with its line number', async () => {
  for (const [text, pattern] of [
    ['- a', /^\/access.yaml: expected a mapping/],
    ['a: write', /access.yaml:1: a: expected a role/],
    ['\na: { role: admin, certificate: b }', /access.yaml:2: a: role must be one of read, write, operate$/],
    ['a: { role: read }', /either a token or a certificate/],
    [`a: { role: read, certificate: b, token: 'sha256:${DIGEST}' }`, /either a token or a certificate/],
    ['a: { role: read, certificate: "b, c" }', /certificate must be a DNS name/],
    ['a: { role: read, tokens: b }', /tokens is unknown; the fields are role, token, certificate/],
    ['a: { role: read, certificate: b }\nb: { role: read, certificate: B }', /access.yaml:2: b: an earlier entry/],
  ] as const)
    assert.match(await refusal(text), pattern);
});

test('a token that was pasted instead of its digest does not appear in the error', async () => {
  const message = await refusal('a: { role: read, token: synod_secret }');
  assert.match(message, /synod token prints/);
  assert.not.match(message, /secret/);
});

test('a role may have any letter case, and a no-break space beside a key is named', async () => {
  assert.equal(await read('a: { role: Write, certificate: b }'), await read('a: { role: write, certificate: b }'));
  assert.match(await refusal('\na: { role:\u00a0read, certificate: b }'), /access.yaml.*line 2 has a no-break space/);
});

test.run();
