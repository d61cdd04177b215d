/**
 * Keeps the table of scopes in PROTOCOL.md exact. No mutation may name this file or table.release.test.ts, because almost
 * any change of the core changes a number of states, whether or not the search finds a violation.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SCOPES } from './scopes.ts';
import { describe, listedRows, searchScopes } from './table.ts';

const test = suite('table of scopes');

test('PROTOCOL.md lists every scope, with what it allows and where it runs', () => {
  assert.equal(
    listedRows().map((row) => row.slice(0, -2).join(' | ')),
    SCOPES.map((scope) => describe(scope).join(' | ')),
  );
  assert.ok(SCOPES.every(({ members, quorums }) => members === 3 && quorums === undefined));
});

test.run();

searchScopes('CI');
