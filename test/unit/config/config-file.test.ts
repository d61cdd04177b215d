/** Tests reading YAML and JSON configuration files. Errors must give the file and line. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../src/base/errors.ts';
import { layerOfFile } from '../../../src/config/config-file.ts';
import { decodeText } from '../../../src/config/decode-text.ts';
import { loadNodeConfig } from '../../../src/config/load.ts';
import { type Layer, resolveSettings } from '../../../src/config/resolve.ts';
import { NODE_SETTINGS } from '../../../src/config/validate.ts';

const test = suite('config/config-file');

let home = '';
test.before(() => {
  home = mkdtempSync(join(tmpdir(), 'synod-config-'));
});
test.after(() => rmSync(home, { recursive: true, force: true }));

function read(name: string, text: string | Buffer): Promise<Layer> {
  writeFileSync(join(home, name), text);
  return layerOfFile(NODE_SETTINGS, join(home, name));
}

async function refusal(name: string, text: string | Buffer): Promise<string> {
  try {
    await read(name, text);
  } catch (error) {
    assert.instance(error, SynodError);
    assert.is((error as SynodError).code, 'ERR_SYNOD_CONFIG');
    return (error as SynodError).message.replace(`${home}/`, '');
  }
  throw new Error('the file was taken');
}

test('YAML and JSON give the same settings, with the line of each key', async () => {
  const yaml = await read('node.yaml', '# a node\nshards: 8\ntls:\n  ca: ca.pem\nmembers:\n  - 1@h:1\n');
  const json = await read(
    'node.json',
    '{\n\t"shards": 8,\n\t"tls": {\n\t\t"ca": "ca.pem"},\n"members": ["1@h:1"]\n}\n',
  );
  const expected = [
    ['shards', 8, 2],
    ['tls.ca', 'ca.pem', 4],
    ['members', ['1@h:1'], 5],
  ];
  for (const [layer, name] of [
    [yaml, 'node.yaml'],
    [json, 'node.json'],
  ] as const) {
    const rows = expected.map(([key, value, line]) => [key, { value, source: `${join(home, name)}:${line}` }]);
    assert.equal([...layer], rows);
  }
});

test('a file may be saved by Notepad or PowerShell', async () => {
  for (const encoding of ['utf8', 'utf16le'] as const) {
    for (const [name, text] of [
      ['marked.json', '\ufeff{ "shards": 8 }\r\n'],
      ['marked.yaml', '\ufeffshards: 8\r\n'],
    ] as const) {
      assert.is((await read(name, Buffer.from(text, encoding))).get('shards')?.value, 8, `${name} ${encoding}`);
    }
  }
  const foreign = Buffer.from('shards: 8\ncluster: caf\xe9\n', 'latin1');
  assert.match(await refusal('foreign.yaml', foreign), /^foreign.yaml: is neither UTF-8 nor .* save it as UTF-8$/);
});

test('lines may end with CR alone', async () => {
  assert.is(
    (await read('cr.json', '{\r  "shards": 2,\r  "id": 1\r}\r')).get('id')?.source,
    `${join(home, 'cr.json')}:3`,
  );
});

test('an empty file sets nothing', async () => {
  assert.is((await read('empty.yaml', '# nothing yet\n')).size, 0);
});

test('invalid YAML, duplicate keys and tags are rejected with their line', async () => {
  assert.match(await refusal('a.yaml', 'shards: 8\n  bad: [\n'), /^a.yaml:\d: /);
  assert.match(await refusal('b.yaml', 'shards: 8\nid: 1\nshards: 9\n'), /^b.yaml:3: Map keys must be unique/);
  assert.match(await refusal('c.yaml', '\nmachine: !!js/function "x"\n'), /^c.yaml:2: /);
  assert.match(await refusal('d.yaml', '? [1]\n: 2\n'), /^d.yaml:1: /);
  assert.match(await refusal('e.yaml', 'id: 1\n---\nid: 2\n'), /^e.yaml:\d: /);
});

test('a .json file must be strict JSON', async () => {
  assert.match(await refusal('a.json', 'shards: 8\n'), /^a.json:1: invalid JSON/);
  assert.match(await refusal('b.json', '{ "shards": 8, "shards": 9 }'), /^b.json:1: Map keys must be unique/);
});

test('a syntax error in JSON names its line, and quotes none of the file', async () => {
  const lines = ['{', '  "cluster": "secret",', '  "tls": {', '    "ca": "a.pem"', '  },', '  "id": 1', '}', ''];
  const mistakes: [line: number, text: string, reported?: number][] = [
    [2, '  "cluster": secret,'],
    [2, '  "cluster": "secret,'],
    [2, '  "cluster": \u201csecret\u201d,'],
    [3, '  // "tls": {'],
    [4, '    "ca": "C:\\secret"'],
    [4, '    "ca": "a.pem",', 5],
    [5, '  }', 6],
    [6, '  "id": tru'],
    [7, '', 6],
    [8, 'secret'],
  ];
  for (const [line, text, reported = line] of mistakes) {
    const message = await refusal('typed.json', lines.toSpliced(line - 1, 1, text).join('\r\n'));
    assert.match(message, new RegExp(`^typed.json:${reported}: invalid JSON: \\w`), message);
    assert.not.match(message, /secret|position/);
  }
});

async function valuesOf(text: string): Promise<unknown> {
  const resolved = resolveSettings(NODE_SETTINGS, [await read('typed.yaml', text)]);
  return [...resolved].map(([name, { value }]) => [name, value]);
}

test('quoted numbers and booleans, and no-break spaces in values, give the same settings as the clean form', async () => {
  for (const [typed, clean] of [
    ['id: "1"', 'id: 1'],
    ["client: { insecure: 'True', streamsMax: '10' }", 'client: { insecure: true, streamsMax: 10 }'],
    ['insecure: "false"', 'insecure: false'],
    ['workers: "2"', 'workers: 2'],
    ['members: [{ id: "1", host: a, port: "7101" }]', 'members: 1@a:7101'],
    ['preferredNodes: ["1", "2"]', 'preferredNodes: [1, 2]'],
    ['memoryBytesMax: 1.5\u00a0GiB', 'memoryBytesMax: 1.5 GiB'],
    ['memoryBytesMax: 1.5\u202fGiB', 'memoryBytesMax: 1.5 GiB'],
    ['shards: 8\u00a0', 'shards: 8'],
  ])
    assert.equal(await valuesOf(typed), await valuesOf(clean), typed);
  const kept = await read('kept.yaml', 'cluster: "7"\nmachineOptions: { port: "1", title: "Note\u00a0: a" }');
  assert.equal(
    [...kept.values()].map(({ value }) => value),
    ['7', { port: '1', title: 'Note\u00a0: a' }],
  );
});

test('a file cannot bootstrap with a quoted boolean either', async () => {
  await read('boot.yaml', 'bootstrap: "true"');
  assert.match(
    await loadNodeConfig({ file: join(home, 'boot.yaml') }).then(String, String),
    'expected false in a file',
  );
});

test('a no-break space beside a key is named', async () => {
  const inValues = ['members: [{ id: 1, host:~a, port: 1 }]', 'tls: { ca:~a.pem }'];
  for (const text of ['shards:~8\ncluster: a', 'shards~: 8', 'shards:~8', '~~shards: 8', ...inValues]) {
    const message = await refusal('space.yaml', `id: 1\n${text.replaceAll('~', '\u00a0')}\n`);
    assert.match(message, /\(line 2 has a no-break space; beside a key, replace it/, text);
  }
  assert.match(
    await refusal('space.json', '{\n"id":\u00a01,\n"shards":\u00a02\n}'),
    /^space.json.*line 2 has a no-break space/,
  );
  assert.match(await refusal('other.yaml', 'cluster: "a\u00a0: b"\nid: 1\nid: 2'), /^other.yaml:3: Map keys/);
  assert.match(await refusal('other.yaml', 'directory: "a\u00a0: b"\nid: "x"'), /^id \(.*:2\): "x" is invalid/);
});

test('a number that would be rounded is rejected with its key, and is kept in quotes', async () => {
  for (const number of [
    '918756876419824312',
    '-9007199254740992',
    '0x20000000000001',
    '0.12345678901234567891',
    '1e999',
  ])
    assert.match(
      await refusal('long.yaml', `id: 1\nmachineOptions:\n  owners: [1, ${number}]`),
      /^long.yaml:3: the number in machineOptions.owners would be rounded; put it in quotes/,
    );
  assert.match(await refusal('long.json', '{"machineOptions":{"owner":918756876419824312}}'), 'would be rounded');
  const kept = await read(
    'kept.yaml',
    'machineOptions: { 918756876419824312: ["918756876419824312", 0.10, 1e21, .5, 0xff] }',
  );
  assert.equal(kept.get('machineOptions')?.value, {
    '918756876419824312': ['918756876419824312', 0.1, 1e21, 0.5, 255],
  });
});

test('a code in machineOptions does not lose its leading zeros, and a second document is named', async () => {
  assert.match(await refusal('zip.yaml', 'id: 01\nmachineOptions: { zip: 007123 }'), /^zip.yaml:2: .*leading zeros/);
  assert.match(await refusal('two.yaml', 'id: 1\n---\nid: 2\n'), /^two.yaml:2: a second document/);
});

test('deep nesting is rejected in every notation', async () => {
  const nested = (depth: number): string => `machineOptions: { a: ${'['.repeat(depth)}1${']'.repeat(depth)} }`;
  assert.is((await read('deep.yaml', nested(98))).size, 1);
  for (const text of [
    nested(100),
    '['.repeat(1_000_000),
    '{a: '.repeat(200_000),
    '- '.repeat(500_000),
    '? '.repeat(500_000),
  ])
    assert.match(await refusal('deep.yaml', text), /^deep.yaml:1: objects and lists are nested more than 100 levels/);
});

test('a setting that is given with a dot and inside its group is rejected', async () => {
  assert.match(await refusal('twice.yaml', 'tls.ca: a\ntls: { ca: b }'), /^tls.ca \(twice.yaml:2\): given both/);
});

test('YAML aliases are rejected, so that a small file cannot expand', async () => {
  const bomb = 'a: &a [x, x]\nb: &b [*a, *a]\nc: &c [*b, *b]\n';
  assert.match(await refusal('bomb.yaml', bomb), /Alias resolution is disabled/);
});

test('a list or a scalar is rejected as a configuration', async () => {
  assert.match(await refusal('list.yaml', '- 1\n'), /^options \(list.yaml\): .* expected an object$/);
  assert.match(await refusal('word.yaml', 'word\n'), /^options \(word.yaml\)/);
});

test('a prototype in a file is an unknown key', async () => {
  assert.match(await refusal('proto.json', '{ "__proto__": { "shards": 9 } }'), /^__proto__ .*: unknown option/);
  assert.is(({} as Record<string, unknown>)['shards'], undefined);
});

test('a missing, unreadable or endless file causes a typed error', async () => {
  for (const path of [join(home, 'missing.yaml'), home]) {
    await layerOfFile(NODE_SETTINGS, path).then(
      () => assert.unreachable(),
      (error: Error) => {
        assert.match(error.message, /cannot be read \((ENOENT|EISDIR)\): check the path/);
      },
    );
  }
  assert.match(
    await refusal('big.yaml', `# ${'x'.repeat(1 << 20)}`),
    /^big.yaml: the file is larger than the limit of 1048576 bytes/,
  );
  await layerOfFile(NODE_SETTINGS, '/dev/zero').then(
    () => assert.unreachable(),
    (error: Error) => {
      assert.match(error.message, /the limit of 1048576 bytes/);
    },
  );
});

test.run();

// Tests how a text file is decoded.
const decodeTextTest = suite('config/decode-text');

const TEXT = 'cluster: café\nshards: 8\n';
const swapped = (bytes: Buffer): Buffer => Buffer.from(bytes).swap16();

decodeTextTest('UTF-8, and both byte orders of UTF-16 with their mark, decode to the same text', async () => {
  const marked = Buffer.from(`\ufeff${TEXT}`, 'utf16le');
  for (const bytes of [Buffer.from(TEXT), Buffer.from(`\ufeff${TEXT}`), marked, swapped(marked)])
    assert.is(await decodeText(bytes), TEXT);
  for (const text of ['', '\ufffd']) assert.is(await decodeText(Buffer.from(text)), text);
});

decodeTextTest('other encodings are rejected', async () => {
  const half = Buffer.from([0xff, 0xfe, 0x00, 0xd8]);
  for (const bytes of [Buffer.from(TEXT, 'latin1'), Buffer.from('id: 1', 'utf16le'), half])
    assert.is(await decodeText(bytes), undefined);
});

decodeTextTest.run();
