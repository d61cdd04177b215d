/** Stale reads at one replica never go backward, although a restarted replica replays its log. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, openNode } from '../../../src/index.ts';
import { freePorts } from '../../support/node-process.ts';

/** Many times the number of slots that a worker applies between two looks at its lanes. */
const WRITES = 200;

const test = suite('stale reads');

test('stale reads wait for the replay, after a crash of the worker and after a new start', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'synod-stale-'));
  const members = `1@127.0.0.1:${await freePorts(1)}`;
  const open = () => openNode({ id: 1, members, directory, bootstrap: true, shards: 1 });
  let node = await open();
  const read = async () => (await kv(node).get('counter', { consistency: 'stale', timeout: 60_000 }))?.value;
  try {
    for (let count = 1; count <= WRITES; count++) await kv(node).put('counter', String(count), { timeout: 60_000 });
    assert.is(await read(), String(WRITES));
    node.terminateWorker(0);
    do assert.is(await read(), String(WRITES));
    while (node.status().workers.some(({ restarts, isUp }) => restarts === 0 || !isUp));
    assert.is(await read(), String(WRITES));
    await node.close();
    node = await open();
    assert.is(await read(), String(WRITES));
  } finally {
    await node.close();
    rmSync(directory, { recursive: true, force: true });
  }
});

test.run();
