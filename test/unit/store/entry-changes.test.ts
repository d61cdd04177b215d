/** If a node cannot read the changes of index entries, a subscription follows the changes of keys. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../src/base/errors.ts';
import type { FeedCursor } from '../../../src/store/cursor.ts';
import { readEntryChanges } from '../../../src/store/entry-changes.ts';
import { EntryFilter } from '../../../src/store/entry-filter.ts';
import type { KvCalls } from '../../../src/store/kv-calls.ts';
import { RangeIndex } from '../../../src/store/range-index.ts';
import type { ChangesAnswer } from '../../../src/wire/kv/decode.ts';
import { KV_OK } from '../../../src/wire/kv/single-key.ts';
import { codeOf } from '../../support/code-of.ts';

const test = suite('store/entry-changes');

/** The shard is at revision 5. Its changes of keys come in three pages, and the first ends within revision 2. */
async function readKeys({ after, skip }: FeedCursor): Promise<ChangesAnswer> {
  const next = after === 0 ? { after: 1, skip: 1 } : { after: skip === 1 ? 3 : 5, skip: 0 };
  const changes = [{ revision: after + 1 }] as ChangesAnswer['changes'];
  return { status: KV_OK, revision: 5, hasMore: next.after < 5, changes, next };
}

function readDespite(error: SynodError) {
  const calls = { isRemote: false, host: { read: () => Promise.reject(error) } } as unknown as KvCalls;
  const followed = { entries: new RangeIndex(), entryFilter: new EntryFilter() };
  return readEntryChanges(calls, 'route', 1, { after: 0, skip: 0 }, followed, readKeys);
}

test('after a lasting refusal, it reads the keys up to the revision that both histories share', async () => {
  const page = await readDespite(new SynodError('ERR_SYNOD_PAYLOAD_TOO_LARGE', 'The query is too large.'));
  assert.equal([page.hasEntries, page.hasMore, page.next], [undefined, false, { after: 5, skip: 0 }]);
  assert.equal(
    page.changes.map(({ revision }) => revision),
    [1, 2, 4],
  );
});

test('a passing error is left to the caller, who tries again', async () => {
  assert.is(await codeOf(readDespite(new SynodError('ERR_SYNOD_NO_LEADER', 'No leader.'))), 'ERR_SYNOD_NO_LEADER');
});

test.run();
