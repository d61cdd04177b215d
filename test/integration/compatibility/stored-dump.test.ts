/** Release 0.14 wrote this memory dump through stored-dump-main.ts. No later release can write one. */
import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, openCluster, restore, text } from '../../../src/index.ts';
import { unpackFixture } from '../../support/stored-directory.ts';
import { keysAfter, TTL_MS } from './stored-dump.ts';

const test = suite('a stored memory dump');
const logger = { debug() {}, info() {}, warn() {}, error: console.error };

function withFixture(name: string, body: (at: (name: string) => string) => Promise<void>): void {
  test(name, async () => {
    using folder = mkdtempDisposableSync(join(tmpdir(), 'synod-stored-dump-'));
    unpackFixture('dump-343999b9.br', folder.path);
    await body((name) => join(folder.path, name));
  });
}

async function check(directory: string, rounds: number, options: { shards: number; reshard?: true }): Promise<void> {
  await using db = await openCluster({
    directory,
    replicas: 1,
    workers: 1,
    spinUs: 0,
    timeoutMs: 120_000,
    logger,
    ...options,
  });
  const store = kv(db, { codec: text });
  const expected = keysAfter(rounds);
  const entries = await store.list('').toArray();
  assert.is(entries.length, expected.size);
  for (const { key, value, revision } of entries)
    assert.ok(value === expected.get(key)?.value && revision === expected.get(key)?.revision, key);
  for (const { key, ttlMs } of expected.values().take(600)) {
    const leftMs = await store.ttl(key);
    if (ttlMs === undefined) assert.is(leftMs, Number.POSITIVE_INFINITY, key);
    else assert.ok(Number(leftMs) > TTL_MS / 2 && Number(leftMs) < 2 * TTL_MS, key);
  }
  const revision = await store.put('key-4', 'again');
  assert.ok(entries.every((entry) => entry.revision < revision));
}

withFixture('the snapshot opens, and the log after it keeps its revisions', (at) =>
  check(at('data'), 2, { shards: 1 }),
);

withFixture('the directory is resharded', (at) => check(at('data'), 2, { shards: 3, reshard: true }));

for (const shards of [1, 3]) {
  withFixture(`the backup is restored to ${shards} shards`, async (at) => {
    await restore(at('backup.synod'), at('restored'), { shards });
    await check(at('restored'), 1, { shards });
  });
}

test.run();
