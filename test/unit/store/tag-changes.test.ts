/** The filters that drop the changes of other tags and entries from a page before it is decoded. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { KEY_BYTES_MAX } from '../../../src/base/limits.ts';
import { EntryFilter } from '../../../src/store/entry-filter.ts';
import { indexedRange } from '../../../src/store/range-index.ts';
import { rangeOfTag, rangeOfTagPrefix, TagFilter } from '../../../src/store/tag-changes.ts';
import { readChanges } from '../../../src/wire/kv/decode.ts';
import { CHANGE_PUT, PAGE_HEADER_BYTES } from '../../../src/wire/kv/layout.ts';

const test = suite('store/tag-changes');

/** A page without values that has more to come. Each key is one command's only change. */
function pageOf(keys: readonly string[]): Buffer {
  const header = Buffer.alloc(PAGE_HEADER_BYTES);
  header.writeUInt32LE(99, 8);
  header.writeUInt32LE(1, 16);
  const changes = keys.map((key, at) => {
    const name = Buffer.from(key);
    const words = Int32Array.of(CHANGE_PUT | (name.length << 8), 0, at + 1, 0, 1);
    return Buffer.concat([new Uint8Array(words.buffer), name, Buffer.alloc(-name.length & 3)]);
  });
  return Buffer.concat([header, ...changes]);
}

test('a page keeps the changes of the counted tags, and its position', () => {
  const page = pageOf(['{ann}', '{anna}x', 'ann', '{zoë}a}b', '{bob}x', '{ann}long name', '{last}x']);
  const shifted = Buffer.concat([Buffer.alloc(3), page, Buffer.alloc(9, 1)]);
  const tags = new TagFilter();
  const kept = () => tags.decode(shifted, 3, page.length).changes.map(({ key }) => Buffer.from(key).toString());
  for (const tag of ['ann', 'ann', 'zoë']) tags.count(rangeOfTag(tag), 1);
  assert.equal(kept(), ['{ann}', '{zoë}a}b', '{ann}long name', '{last}x']);
  for (const tag of ['ann', 'zoë']) tags.count(rangeOfTag(tag), -1);
  assert.equal(kept(), ['{ann}', '{ann}long name', '{last}x']);
  assert.equal({ ...tags.decode(shifted, 3, page.length), changes: [] }, { ...readChanges(page), changes: [] });
});

test('a page keeps the last change below each counted prefix', () => {
  const page = pageOf(['{task:1}a', '{user:1}a', '{task:2}a', '{tas}k:', '{user:2}a', 'task:3', '{last}x']);
  const tags = new TagFilter();
  const kept = () => tags.decode(page, 0, page.length).changes.map(({ key }) => Buffer.from(key).toString());
  for (const prefix of ['user:', 'task:', 'task:']) tags.count(rangeOfTagPrefix(prefix), 1);
  tags.count(rangeOfTag('user:1'), 1);
  assert.equal(kept(), ['{user:1}a', '{task:2}a', '{user:2}a', '{last}x']);
  for (const prefix of ['user:', 'task:']) tags.count(rangeOfTagPrefix(prefix), -1);
  assert.equal(kept(), ['{user:1}a', '{task:2}a', '{last}x']);
});

test('a page of entries keeps those that begin as both bounds of a counted range do', () => {
  const page = pageOf(['a', 'ann', 'ann1', 'anna', 'bo', 'bob2', 'bob9', 'cy', 'last']);
  const filter = new EntryFilter();
  const count = (from: string, to: string, change: number) =>
    filter.count(indexedRange({ from: Buffer.from(from), to: Buffer.from(to) }), change);
  const kept = () => filter.decode(page, 0, page.length).changes.map(({ key }) => Buffer.from(key).toString());
  for (const _ of [1, 2]) count('ann', 'ann5', 1);
  count('bob1', 'bob3', 1);
  assert.equal(kept(), ['ann', 'ann1', 'anna', 'bob2', 'bob9', 'last']);
  count('ann', 'ann5', -1);
  count('bob1', 'bob3', -1);
  assert.equal(kept(), ['ann', 'ann1', 'anna', 'last']);
  count('b', 'd', 1);
  assert.equal(filter.decode(page, 0, page.length), readChanges(page));
});

test('the range of the longest routing key has valid bounds', () => {
  const { from, to } = rangeOfTag('x'.repeat(KEY_BYTES_MAX));
  assert.equal([from.length, to.length], [KEY_BYTES_MAX, KEY_BYTES_MAX]);
});

test.run();
