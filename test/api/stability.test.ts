/** The page on stability lists exactly the exports and members whose doc comments give them a tier other than stable. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { parseExports } from './breaks.ts';
import { ROOT, storedReports } from './reports.ts';
import { type Member, parseDeclarations, type Shape } from './shapes.ts';

const test = suite('api/stability');
const reports = storedReports();
const exported = [...parseExports(reports.exports)].map(([entry, { tier }]) => ({ name: entry.split(' ')[1], tier }));
const membersIn = ({ members }: Shape): Member[] => members.flatMap((member) => [member, ...membersIn(member)]);
const members = [...parseDeclarations(reports.declarations).values()].flat().flatMap(membersIn);
const sorted = (names: string[]): string[] => [...new Set(names)].sort();

/** The names in the first column of a section's table, without `handle.` and the like. Values of settings have no tag. */
function listedUnder(heading: string): string[] {
  const page = readFileSync(join(ROOT, 'src/docs/stability.md'), 'utf8');
  const section = page.split(/^## /m).find((text) => text.startsWith(heading)) ?? '';
  const cells = [...section.matchAll(/^\|([^|]*)/gm)].map(([, cell]) => cell).join('');
  const spans = [...cells.matchAll(/`([^`]*)`/g)].map(([, span]) => span);
  return sorted(spans.filter((span) => !span.includes(':')).map((span) => span.replace(/^\w+\./, '')));
}

test('the report gives every export a tier', () => {
  assert.is(exported.length, reports.exports.match(/^synod/gm)?.length);
  assert.equal(
    exported.filter(({ tier = '' }) => !['stable', 'experimental', 'unpromised'].includes(tier)),
    [],
  );
});

for (const heading of ['Experimental', 'Unpromised']) {
  test(`the page lists the names of the tier ${heading}`, () => {
    const tagged = [...exported, ...members].filter(({ tier }) => tier === heading.toLowerCase());
    assert.equal(listedUnder(heading), sorted(tagged.map(({ name }) => name)));
  });
}

test.run();
