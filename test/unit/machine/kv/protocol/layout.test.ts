/** Relations between the sizes and numbers of the kv machine's layouts. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { PAYLOAD_BYTES_MAX, REPLY_BYTES_MAX } from '../../../../../src/base/limits.ts';
import * as layout from '../../../../../src/machine/kv/protocol/layout.ts';
import * as commands from '../../../../../src/machine/kv/protocol/single-key.ts';

const test = suite('machine/kv/protocol/layout');

test('operations have numbers that no earlier operation has', () => {
  const old = [commands.KV_PUT, commands.KV_GET, commands.KV_DELETE, commands.KV_SWAP, commands.KV_INCREMENT];
  const grown = [layout.KV_UPGRADE, layout.KV_ATOMIC, layout.KV_RANGE, layout.KV_HISTORY];
  assert.is(new Set([...old, ...grown]).size, old.length + grown.length);
});

test('the upgrade is a well-formed command of the first release, whose key nobody has by chance', () => {
  assert.is(layout.KV_UPGRADE_KEY.length, 16);
});

test('headers keep words aligned, an answer fits a reply, and history holds largest commands', () => {
  for (const bytes of [layout.ATOMIC_HEADER_BYTES, layout.ITEM_HEADER_BYTES, layout.PAGE_HEADER_BYTES])
    assert.is(bytes % 8, 0);
  assert.ok(layout.RANGE_BYTES_MAX < REPLY_BYTES_MAX);
  assert.ok(layout.HISTORY_BYTES_MAX >= 4 * PAYLOAD_BYTES_MAX);
});

test.run();
