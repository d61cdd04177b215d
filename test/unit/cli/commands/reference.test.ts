import { readFileSync } from 'node:fs';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ERROR_CODES } from '../../../../src/base/errors.ts';
import { EXIT_CODES } from '../../../../src/cli/args/exit-codes.ts';
import { kebabCase } from '../../../../src/cli/args/flags.ts';
import { COMMANDS } from '../../../../src/cli/command-list.ts';
import { DEMO_SETTINGS } from '../../../../src/cli/demo/options.ts';
import { type Scope, SETTINGS, type Setting } from '../../../../src/config/settings.ts';
import { WITH_UNIT } from '../../../../src/config/sizes.ts';
import { ROUTES } from '../../../../src/server/http/routes.ts';

const PAGE = ['settings', 'command-line', 'routes', 'errors']
  .map((name) => `\n#${readFileSync(new URL(`../../../../../src/docs/${name}.md`, import.meta.url), 'utf8')}`)
  .join('');

/** First cells of the rows of a section's first table, without the back quotes. */
function firstCells(heading: string): string[] {
  const section = PAGE.slice(PAGE.indexOf(`\n${heading}\n`));
  const table = /\n\| --- .*\n((?:\|.*\n)+)/.exec(section)?.[1] ?? '';
  return table
    .trim()
    .split('\n')
    .map((row) => (row.split('|')[1] as string).trim().replaceAll('`', ''));
}

const CONCERNS: Readonly<Record<Scope, string>> = { cluster: 'cluster', node: 'node', both: '' };
const ROWS_BEFORE = ['| option | default | allowed | for | meaning |', '| --- | --- | --- | --- | --- |'];

/** The settings that most deployments set. The reference lists them first, in a table of their own. */
const COMMON = [
  ...['id', 'members', 'directory', 'bootstrap', 'join', 'shards', 'machine', 'tls.ca', 'tls.cert', 'tls.key'],
  ...['client.listen', 'client.access', 'resp.listen', 'monitorListen', 'memoryBytesMax', 'timeoutMs', 'logger'],
];

function settingsTable(isCommon: boolean): string {
  return [...ROWS_BEFORE, ...SETTINGS.filter(({ name }) => COMMON.includes(name) === isCommon).map(row)].join('\n');
}

/** Leaves out what the page says once above its tables. */
function brief(allowed: string): string {
  return allowed
    .replace('a whole number, ', '')
    .replace(WITH_UNIT, '')
    .replace(/^one of /, '')
    .replace('host:port, [IPv6]:port, or a port of 127.0.0.1; ports 0 to 65535', 'an address');
}

function row({ name, default: preset, allowed, scope, doc }: Setting): string {
  const cells = [`\`${name}\``, preset === undefined ? '' : `\`${preset}\``, brief(allowed), CONCERNS[scope], doc];
  return `| ${cells.join(' | ')} |`;
}

const test = suite('cli/commands/reference');

test('the reference lists exactly the error codes, with their retryable flags', () => {
  assert.equal(firstCells('## Errors'), Object.keys(ERROR_CODES));
  for (const [code, { retryable }] of Object.entries(ERROR_CODES)) {
    assert.ok(PAGE.includes(`| \`${code}\` | ${retryable ? 'yes' : 'no'} |`), code);
  }
});

test('the tables of options in the reference match the settings', () => {
  for (const table of [settingsTable(true), settingsTable(false)])
    assert.ok(PAGE.includes(`\n${table}\n`), `put this into src/docs/reference.md:\n${table}`);
});

test('every exit code is listed with its meaning, and no other', () => {
  for (const [code, meaning] of Object.entries(EXIT_CODES))
    assert.ok(PAGE.includes(`| \`${code}\` | ${meaning} |\n`), code);
  assert.is(PAGE.match(/^\| `\d+` \|/gm)?.length, Object.keys(EXIT_CODES).length);
});

test('every path of the client endpoint is listed', () => {
  for (const [path, { method }] of ROUTES) assert.ok(PAGE.includes(`| \`${method} ${path}`), path);
});

test('every command is listed', () => {
  for (const name of Object.keys(COMMANDS)) assert.ok(PAGE.includes(`| \`synod ${name}`), name);
});

test('the demo has every flag that its section names', () => {
  const flags = DEMO_SETTINGS.map(({ name }) => `--${kebabCase(name)}`);
  const section = PAGE.split('\n## ').find((text) => text.startsWith('The demo\n')) ?? '';
  for (const flag of section.match(/--[a-z-]+/g) ?? ['no flag']) assert.ok(flags.includes(flag), flag);
});

test.run();
