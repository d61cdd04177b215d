/** Compares the table of scopes in PROTOCOL.md with the scopes, and with what their searches find. */
import { readFileSync } from 'node:fs';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { explore, holds } from './explore-scope.ts';
import { SCOPES, type Scope } from './scopes.ts';

const PROTOCOL = new URL('../../../../src/paxos/PROTOCOL.md', import.meta.url);
const IN_CI = ['duel', 'duel-crash', 'duel-notices'];

export const placeOf = ({ name }: Scope): string => (IN_CI.includes(name) ? 'CI' : 'release');

/** Returns the table's rows, as lists of cells. */
export function listedRows(): string[][] {
  const lines = readFileSync(PROTOCOL, 'utf8').split(/\r?\n/);
  const first = lines.findIndex((line) => line.startsWith('| Scope |')) + 2;
  return lines.slice(first, lines.indexOf('', first)).map((line) => line.slice(2, -2).split(' | '));
}

/** Returns the cells that say what a scope allows, and where it runs. */
export function describe(scope: Scope): string[] {
  const { name, slots, campaigns, proposals, crashes, crashesMax, jumpsMax, next = [], inputs = [] } = scope;
  const count = (n: number, thing: string): string[] => (n === 0 ? [] : [`${n} ${thing}${n === 1 ? '' : 's'}`]);
  const others = [
    ...count(next.filter((voters) => voters !== 0).length, 'stop-sign'),
    ...count(jumpsMax, 'tick'),
    ...count(inputs.flat().length, 'input'),
    ...(scope.unverified === undefined ? [] : ['an unverified member']),
    ...(scope.notices === true ? ['vote notices'] : []),
  ];
  const crashing = crashes.includes(0) ? `member ${crashes.findIndex((most) => most > 0)}` : 'any member';
  const crash = crashesMax === 0 ? '–' : `${crashesMax}, of ${crashing}`;
  return [
    `\`${name}\``,
    `${slots}`,
    campaigns.join('/'),
    proposals.join('/'),
    crash,
    others.join(', ') || '–',
    placeOf(scope),
  ];
}

/** Searches the scopes of one place. Each is a suite, because the runner treats one that is silent for minutes as hung. */
export function searchScopes(place: 'CI' | 'release'): void {
  for (const scope of SCOPES.filter((one) => placeOf(one) === place)) {
    const test = suite(`table of scopes: ${scope.name}`);
    test('no state violates a rule, and PROTOCOL.md has the number of states and says whether those are all', () => {
      const report = explore(scope);
      holds(report);
      const found = [report.states.toLocaleString('en-US'), report.isComplete ? 'yes' : 'no'];
      const listed = listedRows().find(([name]) => name === `\`${scope.name}\``);
      assert.equal(listed?.slice(-2), found, `the row of ${scope.name} must end with | ${found.join(' | ')} |`);
    });
    test.run();
  }
}
