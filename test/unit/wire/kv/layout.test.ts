/** Relations between the sizes and numbers of the kv machine's layouts. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { PAYLOAD_BYTES_MAX, REPLY_BYTES_MAX } from '../../../../src/base/limits.ts';
import * as layout from '../../../../src/wire/kv/layout.ts';
import * as commands from '../../../../src/wire/kv/single-key.ts';

const test = suite('wire/kv/layout');

test('new operations do not reuse the numbers of earlier ones', () => {
  const old = [commands.KV_PUT, commands.KV_GET, commands.KV_DELETE, commands.KV_SWAP, commands.KV_INCREMENT];
  const grown = [layout.KV_UPGRADE, layout.KV_ATOMIC, layout.KV_RANGE, layout.KV_HISTORY];
  assert.is(new Set([...old, ...grown]).size, old.length + grown.length);
});

test('the first release parses the upgrade as a well-formed command on a reserved key', () => {
  assert.is(layout.KV_UPGRADE_KEY.length, 16);
});

test('headers are word-aligned, a page fits a reply, and history holds commands of the maximum size', () => {
  for (const bytes of [layout.ATOMIC_HEADER_BYTES, layout.ITEM_HEADER_BYTES, layout.PAGE_HEADER_BYTES])
    assert.is(bytes % 8, 0);
  assert.ok(layout.RANGE_BYTES_MAX < REPLY_BYTES_MAX);
  assert.ok(layout.HISTORY_BYTES_MAX >= 4 * PAYLOAD_BYTES_MAX);
});

test.run();
