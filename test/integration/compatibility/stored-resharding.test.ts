/**
 * A node's directory in the middle of a change from 2 to 3 shards, when `node.json` has format 3. The fixtures hold the
 * keys `key-0` to `key-19`. They were written by release 0.5, and must never be regenerated.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LATEST_LEVEL } from '../../../src/base/rules.ts';
import { kv, openNode } from '../../../src/index.ts';
import { NODE_FORMAT, readNodeFile } from '../../../src/storage/datadir/stored-formats.ts';
import { freePorts } from '../../support/node-process.ts';
import { unpackFixture } from '../../support/stored-directory.ts';
import { until } from '../../support/until.ts';

const test = suite('a stored change of the shard count');

for (const [title, state, request, shards] of [
  ['a prepared change is completed from its stored build', 'prepared', { shards: 3, reshard: true }, 3],
  ['a prepared change is abandoned if the request is removed', 'prepared', {}, 2],
  ['a committed change is completed even without the request', 'installing', {}, 3],
  ['a default count does not undo a committed change', 'installing', { reshard: true }, 3],
] as const) {
  test(title, async () => {
    const directory = mkdtempSync(join(tmpdir(), 'synod-stored-resharding-'));
    try {
      unpackFixture(`node-format-3-${state}.br`, directory);
      const before = readNodeFile(directory);
      assert.is(before?.format, 3);
      const members = `1@127.0.0.1:${(await freePorts(1))[0]}`;
      await using node = await openNode({ id: 1, members, directory, spinUs: 0, timeoutMs: 60_000, ...request });
      assert.is(node.status().shards.length, shards);
      for (let i = 0; i < 20; i++) assert.is((await kv(node).get(`key-${i}`))?.value, `${i}`);
      await until(() => readNodeFile(directory)?.rules === LATEST_LEVEL);
      const after = readNodeFile(directory);
      const generation = before?.prepared?.shards === shards ? before.prepared : before;
      assert.equal([after?.format, after?.clusterId], [NODE_FORMAT, generation?.clusterId]);
    } finally {
      rmSync(directory, { recursive: true });
    }
  });
}

test.run();
