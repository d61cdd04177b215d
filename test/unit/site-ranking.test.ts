/** The matching and ranking of the site's search. `site/check.ts` checks the first results in the real manual. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Entry, search } from '../site/ranking.ts';

const entry = (title: string, text: string, kind: Entry['kind'] = 'guide', place = 'Page'): Entry => ({
  url: 'page.html#section',
  title,
  place,
  text,
  kind,
});
const finds = (query: string, text: string): boolean => search([entry('Title', text)], query).length === 1;

/** Checks the order of the results, whichever order the entries have. */
function assertOrder(query: string, entries: Entry[]): void {
  for (const given of [entries, entries.toReversed()])
    assert.equal(
      search(given, query).map((result) => result.entry),
      entries,
    );
}

const test = suite('site-ranking');

test('a query matches at the start of words, and of the parts of a name', () => {
  assert.not.ok(finds('SSE', 'The change is never missed.'));
  assert.not.ok(finds('live', 'The parcel is delivered.'));
  assert.not.ok(finds('live', 'DELIVERED'));
  assert.ok(finds('sse', 'server-sent events (SSE)'));
  assert.ok(finds('pagin', 'Pagination'));
  assert.ok(finds('atomic', 'proposeAtomic'));
  assert.ok(finds('websocket', 'WebSockets'));
  assert.ok(finds('state_full', 'ERR_SYNOD_STATE_FULL'));
});

test('the regular forms of a word find each other', () => {
  for (const forms of [
    ['retry', 'retries', 'retried', 'retrying'],
    ['log', 'logs', 'logging'],
    ['index', 'indexes'],
    ['migrate', 'migrating', 'migrations'],
    ['call', 'calling'],
  ])
    for (const query of forms) for (const text of forms) assert.ok(finds(query, text), `${query} in ${text}`);
  assert.not.ok(finds('cors', 'two cores'));
});

test('every word must match, except fillers and punctuation', () => {
  assert.ok(finds('How do I add a node?', 'Add, replace or remove nodes'));
  assert.ok(finds('propose()', 'Call propose.'));
  assert.ok(finds('exactly-once', 'exactly once'));
  assert.not.ok(finds('unique constraint', 'a unique name'));
  assert.ok(finds('--wait', 'synod status --wait 60'));
  assert.not.ok(finds('--wait', 'Calls wait.'));
});

test('a query without words finds nothing, and one with the signs of a pattern is text', () => {
  for (const query of ['', '  ', '()', '.*', '\\', '--', '[b-z]+'])
    assert.not.ok(finds(query, 'Any (old) text.'), query);
});

test('the changelog comes after every guide, however well it matches', () => {
  assertOrder('add a node', [
    entry('Members', 'A node has an address.'),
    entry('Add a node', 'Add a node, add a node.', 'changelog'),
  ]);
});

test('a title counts more than a phrase, a phrase more than its words, and a guide more than the reference', () => {
  assertOrder('rate limit', [
    entry('Rate limits', ''),
    entry('Recipes', 'a rate limit'),
    entry('Routes', 'a rate limit', 'reference'),
    entry('Sizing', 'the limit of this rate'),
  ]);
});

test('a whole word comes before a longer one', () => {
  assertOrder('CAS', [entry('Conditions', 'This is a CAS.'), entry('Rare cases', 'cases')]);
});

test('a declaration comes first only if the query is written as code', () => {
  const [guide, declaration] = [
    entry('Taking a backup', 'node.backup(path)'),
    entry('backup', '', 'api', 'API: Engine'),
  ];
  assertOrder('backup', [guide, declaration]);
  for (const query of ['backup()', 'node.backup', 'node.backup(path)']) assertOrder(query, [declaration, guide]);
});

test('the mark is on the match, and not inside an earlier word', () => {
  const text = 'It is delivered to a live page.';
  const [{ mark }] = search([entry('Title', text)], 'live');
  assert.equal(mark, [text.lastIndexOf('live'), text.lastIndexOf('live') + 4]);
});

test.run();
