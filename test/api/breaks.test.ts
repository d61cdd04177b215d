/** Changes that can break a program fail both the comparison with the checked-in reports and the release check. */
import { cpSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SETTINGS } from '../../src/config/settings.ts';
import { findBreaks } from './breaks.ts';
import { firstDifference, generateReports, type Reports, ROOT, storedReports } from './reports.ts';

const test = suite('api/breaks');
const stored = storedReports();

function replaced(text: string, from: string | RegExp, to: string): string {
  const result = text.replace(from, to);
  assert.ok(result !== text, `found no ${from}`);
  return result;
}

test('in the real build, a removed export, a changed default and a new required member are each noticed', async () => {
  const root = mkdtempSync(join(tmpdir(), 'synod-api-'));
  const expectBreak = async (line: string, difference: RegExp): Promise<void> => {
    const built = await generateReports(root);
    assert.match(firstDifference(stored, built) ?? '', difference);
    assert.equal(findBreaks(stored, built), [line]);
  };
  const withEdit = async (file: string, from: RegExp, to: string, check: () => Promise<void>): Promise<void> => {
    const path = join(root, 'dist/src', file);
    const text = readFileSync(path, 'utf8');
    writeFileSync(path, replaced(text, from, to));
    await check();
    writeFileSync(path, text);
  };
  const [replicas] = SETTINGS.filter(({ name }) => name === 'replicas');
  try {
    const filter = (path: string): boolean => path.endsWith('.d.ts') || statSync(path).isDirectory();
    cpSync(join(ROOT, 'dist/src'), join(root, 'dist/src'), { recursive: true, filter });
    cpSync(join(ROOT, 'package.json'), join(root, 'package.json'));
    await withEdit('index.d.ts', /^export \{ openNode \}.*$/m, '', () =>
      expectBreak('synod: openNode is gone', /- synod: value openNode/),
    );
    await withEdit('config/types.d.ts', /interface Logger \{/, '$&\n    trace(): void;', () =>
      expectBreak('Logger: trace is a new required member', /\+ +trace\(\)/),
    );
    Object.assign(replicas, { default: 5 });
    await expectBreak('setting replicas (cluster) = 3 is gone or has changed', /\+ .* = 5/);
  } finally {
    Object.assign(replicas, { default: 3 });
    rmSync(root, { recursive: true });
  }
});

const RELEASED: Reports = {
  exports: ['type Options', 'type Status', 'value Node', 'value open'].map((line) => `synod: ${line}\n`).join(''),
  declarations: `# The header.
interface Base {
    timeout?: number;
}
interface Options extends Base {
    mode?: 'auto' | 'off';
    tls?: {
        ca: string;
    };
}
interface Link {
    rttUs: number;
}
interface Status {
    links: Link[];
    parent?: Status;
}
class Node {
    #private;
    get id(): number;
    [Symbol.asyncDispose](): Promise<void>;
}
function open(options: Options & {
    name?: string;
}): Node;
`,
  surface: [
    'error ERR_SYNOD_FULL (retryable)',
    'command synod status --wait = 5',
    'route /kv GET query key (required)',
    'route /kv GET status 200',
    'metric synod_calls (counter)',
  ].join('\n'),
};

const breaksOf = (report: keyof Reports, from: string | RegExp, to: string): string[] =>
  findBreaks(RELEASED, { ...RELEASED, [report]: replaced(RELEASED[report], from, to) });

test('a member or value that is gone is a break, wherever an export reaches it', () => {
  for (const [from, line] of [
    ['timeout?: number;', 'Base: timeout'],
    [' extends Base', 'Base: timeout'],
    [" | 'off'", "Options: 'off'"],
    ['ca: string;', 'Options: ca'],
    ['rttUs: number;', 'Link: rttUs'],
    ['get id(): number;', 'Node: id'],
    ['[Symbol.asyncDispose](): Promise<void>;', 'Node: [Symbol.asyncDispose]'],
    ['name?: string;', 'open: name'],
  ])
    assert.equal(breaksOf('declarations', from, ''), [`${line} is gone`]);
  assert.equal(breaksOf('exports', 'value Node', 'type Node'), ['synod: Node is only a type']);
});

test('a member that is new and required, or no longer optional, is a break', () => {
  for (const [from, to, line] of [
    ['timeout?', 'timeout', 'Base: timeout'],
    ['ca: string;', '$& key: string;', 'Options: key'],
    ['rttUs: number;', '$& drops: number;', 'Link: drops'],
    ['name?: string;', '$& id: number;', 'open: id'],
    ['extends Base', '$&, Link', 'Link: rttUs'],
    ['interface Base {', 'interface Owned {\n    owner: string;\n}\ninterface Base extends Owned {', 'Owned: owner'],
  ])
    assert.equal(breaksOf('declarations', from, to), [`${line} is a new required member`]);
});

test('a new required parameter is a break, unless an overload does without it', () => {
  const declared = (text: string) => ({ ...RELEASED, declarations: `${RELEASED.declarations}${text}\n` });
  const exports = 'synod: value f\n';
  const breaksBetween = (before: string, after: string): string[] =>
    findBreaks({ ...declared(before), exports }, { ...declared(after), exports });
  const OLD = 'a: Map<string, Set<number>>, { b }: { b: (x: 1, y: 2) => void; }';
  for (const [form, name] of [
    ['function f<T extends (x: 1) => Set<Set<1>>>(#): void;', 'f'],
    ['const f: <T>(#) => void;', 'f'],
    ['class f {\n    constructor(#);\n}', 'f: constructor'],
    ['interface f {\n    g<T>(#): void;\n}', 'f: g'],
    ['interface f {\n    g?: (#) => void;\n}', 'f: g'],
  ]) {
    const change = (from: string, to: string) => breaksBetween(form.replace('#', from), form.replace('#', to));
    for (const from of [OLD, `${OLD}, c?: Link`])
      assert.equal(change(from, `${OLD}, c: Link`), [`${name} has a new required parameter`], form);
    for (const to of [`${OLD}, c?: Link`, `${OLD}, ...c: Link[]`, `this: Link, ${OLD}`])
      assert.equal(change(OLD, to), [], form);
  }
  assert.equal(breaksBetween('function f(): void;', 'function f(a: Link): void;\nfunction f(): void;'), []);
});

test('a narrowed or changed type, and a member that may now be absent, are breaks', () => {
  for (const [from, to, line] of [
    ['ca: string;', "ca: 'system';", 'Options: string is gone'],
    ['rttUs: number;', 'rttUs: bigint;', 'Link: number is gone'],
    ['Promise<void>', 'void', 'Node: Promise is gone'],
    ['rttUs:', 'rttUs?:', 'Link: rttUs has become optional'],
  ])
    assert.equal(breaksOf('declarations', from, to), [line]);
});

test('an error code, flag, default, route or metric that is gone, and a new required parameter, are breaks', () => {
  for (const line of RELEASED.surface.split('\n'))
    assert.equal(breaksOf('surface', line, 'other'), [`${line} is gone or has changed`]);
  assert.equal(breaksOf('surface', '= 5', '= 6'), ['command synod status --wait = 5 is gone or has changed']);
  const demand = 'route /kv GET query shard (required)';
  assert.equal(breaksOf('surface', /$/, `\n${demand}`), [`${demand} is new`]);
});

test('additions, tiers, and renaming or splitting an unexported type are no breaks', () => {
  for (const [report, from, to] of [
    ['exports', /\n/g, ' (experimental)\n'],
    ['exports', 'type Status', 'value Status'],
    ['declarations', /Link/g, 'Connection'],
    ['declarations', 'interface Link {', 'interface Link extends Timed {\n}\ninterface Timed {'],
    ['declarations', 'ca: string;', 'ca: string | Uint8Array;'],
    ['declarations', 'timeout?: number;', '/** @experimental */\n    $& limit?: { ms: number; };'],
    ['declarations', 'get id(): number;', '$& close(): void;'],
    ['declarations', "'off'", "$& | 'on'"],
    ['surface', ' (required)', ''],
    ['surface', /$/, '\nroute /new GET query key (required)'],
  ] as const)
    assert.equal(breaksOf(report, from, to), [], to);
});

test.run();
