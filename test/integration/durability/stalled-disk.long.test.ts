/** A file call that blocks a node's shared thread must not make the other nodes take it for dead. */
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SILENT_MS_MAX } from '../../../src/base/limits.ts';
import { kv } from '../../../src/index.ts';
import { openLocalNodes } from '../../support/local-nodes.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/durability/stalled-disk');

/**
 * A module for the engine's threads. While the file `stall` exists, writes to the WAL of node 1 block. No flush thread
 * starts, or on a busy host it would perform those writes instead of the node's thread.
 */
const stallWrites = (stall: string, stalled: string): string => `
  const fs = require('node:fs');
  const { openSync, writeSync } = fs;
  const paths = new Map();
  fs.openSync = (path, ...rest) => {
    const file = openSync(path, ...rest);
    paths.set(file, String(path));
    return file;
  };
  fs.writeSync = (file, ...rest) => {
    while (/[\\\\/]1[\\\\/].*\\.seg$/.test(paths.get(file)) && fs.existsSync(${JSON.stringify(stall)})) {
      fs.mkdirSync(${JSON.stringify(stalled)}, { recursive: true });
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
    }
    return writeSync(file, ...rest);
  };
  const threads = require('node:worker_threads');
  threads.Worker = new Proxy(threads.Worker, {
    construct(target, args, newTarget) {
      if (String(args[0]).includes('flush-worker')) throw new Error('no flush thread');
      return Reflect.construct(target, args, newTarget);
    },
  });
  require('node:module').syncBuiltinESMExports();
`;

test('the links of a node stay up while its WAL write blocks for twice their timeout', async () => {
  const scratch = mkdtempSync(join(tmpdir(), 'synod-stalled-disk-'));
  const [preload, stall, stalled] = ['preload.cjs', 'stall', 'stalled'].map((name) => join(scratch, name));
  writeFileSync(preload, stallWrites(stall, stalled));
  process.env['SYNOD_THREAD_OPTIONS'] = `--require ${JSON.stringify(preload)}`;
  await using local = await openLocalNodes({ shards: 3, workers: 1, durability: 'fs' });
  try {
    const { nodes } = local;
    await until(() => nodes.every(({ links }) => links.every(({ state }) => state === 'up')));
    const changes: unknown[] = [];
    for (const node of nodes) node.on('link', (change) => void (change.isUp || changes.push(change)));
    writeFileSync(stall, '');
    const put = kv(nodes[1]).put('key', 'kept', { timeout: 60_000 });
    await until(() => existsSync(stalled));
    await Promise.all([put, delay(2 * SILENT_MS_MAX)]);
    rmSync(stall);
    assert.is((await kv(nodes[0]).get('key', { timeout: 60_000 }))?.value, 'kept');
    assert.equal(changes, []);
  } finally {
    delete process.env['SYNOD_THREAD_OPTIONS'];
    rmSync(scratch, { recursive: true, force: true });
  }
});

test.run();
