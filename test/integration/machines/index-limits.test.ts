/** Long parts, failing values and foreign cursors in the indexes of a partitioned machine. */
import { rejects } from 'node:assert/strict';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { combineMachines, defineMachine } from '../../../src/index.ts';
import { openTestCluster } from '../../../src/testing/index.ts';

const test = suite('integration: limits of indexes');
const LONG = '題'.repeat(400);

// biome-ignore lint/suspicious/noExplicitAny: reason: the machine has no types
type Any = any;

async function open(): Promise<{ db: Any; warnings: string[] } & AsyncDisposable> {
  const ticket = defineMachine({
    state: 'store',
    apply: (state, title: unknown) => void state.put('title', title),
    query: (_state, options: object, { index }) =>
      index('byTitle')
        .list([], options)
        .map(({ key }) => key),
    indexes: { byTitle: { of: 'title', by: (title: string) => [typeof title === 'string' ? title : ({} as never)] } },
  });
  const machine = combineMachines({ name: 'tickets', version: 1, transactions: 'partitioned', kinds: { '': ticket } });
  const warnings: string[] = [];
  const note = (...details: unknown[]): void => void warnings.push(details.join());
  const db = await openTestCluster({ machine, shards: 1, logger: { debug() {}, info() {}, warn: note, error: note } });
  return { db, warnings, [Symbol.asyncDispose]: () => db.close() };
}

const keysOf = async (list: Any): Promise<string[]> => (await list.toArray()).map(({ key }: Any) => key);

test('cursors and subscriptions follow long entries', async () => {
  await using all = await open();
  const { db } = all;
  for (const [key, title] of Object.entries({ a: `${LONG}3`, b: `${LONG}1`, c: 'short' }))
    await db.propose(`{acme}${key}`, title);
  const index = db.index('byTitle');
  const [, second] = await index.list(['acme']).toArray();
  assert.equal([second.key, await keysOf(index.list(['acme'], { after: second.cursor }))], ['{acme}b', ['{acme}a']]);
  await using answers = db.subscribe('{acme}page', { after: second.cursor, limit: 1 });
  assert.equal((await answers.next()).value, ['a']);
  await db.propose('{acme}d', `${LONG}2`);
  assert.equal((await answers.next()).value, ['d']);
  await db.propose('{acme}d', `${LONG}4`);
  assert.equal((await answers.next()).value, ['a']);
});

test('a cursor from another partition is refused', async () => {
  await using all = await open();
  const { db } = all;
  for (const partition of ['a', 'ab']) await db.propose(`{${partition}}x`, 'title');
  const [{ cursor: after }] = await db.index('byTitle').list(['a']).toArray();
  await rejects(keysOf(db.index('byTitle').list(['ab'], { after })), {
    code: 'ERR_SYNOD_CONFIG',
    message: /partition/,
  });
  await rejects(db.read('{ab}page', { after }));
  assert.equal(await keysOf(db.index('byTitle').list([], { after })), ['{ab}x']);
});

test('a value with a part that cannot be sorted comes first in its partition, and subscriptions follow it', async () => {
  await using all = await open();
  const { db, warnings } = all;
  const index = db.index('byTitle');
  for (const partition of ['a', 'ab']) await db.propose(`{${partition}}x`, 'title');
  await using answers = db.subscribe('{a}page', {});
  assert.equal((await answers.next()).value, ['x']);
  await db.propose('{a}bad', 7);
  assert.equal((await answers.next()).value, ['bad', 'x']);
  assert.equal([await index.count(['a', null]), await index.count([])], [1, 3]);
  await rejects(index.count(['a', ['title'] as never]), { code: 'ERR_SYNOD_KEY' });
  assert.equal([await index.count(['ab']), await db.read('{ab}page', {})], [1, ['x']]);
  assert.match(warnings.join(), 'the value "title" of "{a}bad"');
  await db.propose('{a}bad', 'very good');
  assert.equal((await answers.next()).value, ['x', 'bad']);
});

test.run();
