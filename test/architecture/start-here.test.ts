/** The limits of the manual, and of what a newcomer must read. */
import { readdirSync, readFileSync } from 'node:fs';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';

const WORDS_MAX = 7500;
const MANUAL_WORDS_MAX = 100_000;
const README_BYTES_MAX = 8000;

const read = (page: string): string => readFileSync(new URL(`../../../src/docs/${page}`, import.meta.url), 'utf8');
const table = /^## Start here\n(.*?)^## /ms.exec(read('README.md'))?.[1] ?? '';
const pages = [...table.matchAll(/\]\((.*?)\)/g)].map(([, page]) => read(page));

const test = suite('architecture/start-here');

test('"Start here" has at most 7,500 words, including its programs', () => {
  assert.is(pages.length, 6);
  const words = pages.join('\n').match(/\S+/g)?.length ?? 0;
  assert.ok(words <= WORDS_MAX, `it has ${words}`);
});

test('"Start here" names no earlier release and has no section of rare cases', () => {
  for (const page of pages) assert.not.match(page, /(?:[Rr]elease|Synod) 0\.\d|Rare cases/);
});

test('the manual has at most 100,000 words', () => {
  const names = readdirSync(new URL('../../../src/docs', import.meta.url)).filter((name) => name.endsWith('.md'));
  const words = names.map(read).join('\n').match(/\S+/g)?.length ?? 0;
  assert.ok(words > WORDS_MAX && words <= MANUAL_WORDS_MAX, `it has ${words}`);
});

test('the README stays under 8 KB', () => {
  assert.ok(Buffer.byteLength(read('../../README.md')) < README_BYTES_MAX);
});

test.run();
