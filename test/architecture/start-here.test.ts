/** The limits of the manual, and of what a newcomer must read. */
import { readdirSync, readFileSync } from 'node:fs';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';

const WORDS_MAX = 7500;
const ROUTE_WORDS_MAX = 20_000;
const MANUAL_WORDS_MAX = 90_000;
const README_BYTES_MAX = 8000;

const read = (page: string): string => readFileSync(new URL(`../../../src/docs/${page}`, import.meta.url), 'utf8');
const countWords = (texts: string[]): number => texts.join('\n').match(/\S+/g)?.length ?? 0;

/** Returns the pages that the index lists under a heading. */
function pagesUnder(heading: string): string[] {
  const sections = read('README.md').split(/^## /m);
  const table = sections.find((section) => section.startsWith(`${heading}\n`)) ?? '';
  return [...table.matchAll(/\]\((.*?)\)/g)].map(([, page]) => read(page));
}

const pages = pagesUnder('Start here');

const test = suite('architecture/start-here');

test('"Start here" has at most 7,500 words, including its programs', () => {
  assert.is(pages.length, 6);
  const words = countWords(pages);
  assert.ok(words <= WORDS_MAX, `it has ${words}`);
});

test('"Start here" names no earlier release and has no section of rare cases', () => {
  for (const page of pages) assert.not.match(page, /(?:[Rr]elease|Synod) 0\.\d|Rare cases/);
});

test('the route to production has 12 pages and at most 20,000 words', () => {
  const route = [...pages, ...pagesUnder('On to production')];
  assert.is(route.length, 12);
  const words = countWords(route);
  assert.ok(words <= ROUTE_WORDS_MAX, `it has ${words}`);
});

test('the guides to changing several routing keys begin with the same table', () => {
  const tables = ['transactions.md', 'calls.md', 'partitions.md'].map(
    (name) => /(?:^\|.*\n)+/m.exec(read(name).split(/^(?:## |```)/m)[0])?.[0],
  );
  assert.ok(tables[0]);
  assert.equal(tables.slice(1), [tables[0], tables[0]]);
});

test('the manual has at most 90,000 words', () => {
  const names = readdirSync(new URL('../../../src/docs', import.meta.url)).filter((name) => name.endsWith('.md'));
  const words = countWords(names.map(read));
  assert.ok(words > WORDS_MAX && words <= MANUAL_WORDS_MAX, `it has ${words}`);
});

test('the README stays under 8 KB', () => {
  assert.ok(Buffer.byteLength(read('../../README.md')) < README_BYTES_MAX);
});

test.run();
