// unstorage does not publish its driver tests, so these cover the documented interface of a storage.
import { kv } from 'synod';
import { openTestCluster } from 'synod/testing';
import { synodDriver } from 'synod/unstorage';
import { createStorage, restoreSnapshot, snapshot } from 'unstorage';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { KINDS, openHost } from './hosts.mjs';

describe.each(KINDS)('%s', (kind) => {
  let opened;
  let storage;
  const open = () => createStorage({ driver: synodDriver(opened.host) });
  beforeAll(async () => {
    opened = await openHost(kind);
    storage = open();
  });
  beforeEach(() => storage.clear());
  afterAll(() => opened.close());

  test.each([['text'], [''], [0], [false], [[1, 'ü']], [{ a: { b: null } }]])('%j is read back', async (value) => {
    expect([await storage.hasItem('a:b'), await storage.getItem('a:b')]).toEqual([false, null]);
    await storage.setItem('a/b', value);
    expect([await storage.hasItem('a:b'), await storage.getItem('a:b')]).toEqual([true, value]);
    await storage.removeItem('a:b');
    expect(await storage.hasItem('a:b')).toBe(false);
  });

  test('raw items keep their bytes', async () => {
    await storage.setItemRaw('bin', Uint8Array.of(0xff, 0, 0x80));
    expect([...(await storage.getItemRaw('bin'))]).toEqual([0xff, 0, 0x80]);
    expect([await storage.hasItem('bin'), await storage.getKeys()]).toEqual([true, ['bin']]);
  });

  test('keys are listed by base and depth', async () => {
    await storage.setItems(['a', 'a:b', 'a:b:c', 'ab:c'].map((key) => ({ key, value: key })));
    expect(await storage.getKeys('a')).toEqual(['a:b', 'a:b:c']);
    expect(await storage.getKeys('', { maxDepth: 0 })).toEqual(['a']);
    expect(await storage.getItems(['a', 'none'])).toEqual([
      { key: 'a', value: 'a' },
      { key: 'none', value: null },
    ]);
  });

  test('metadata and snapshots work, and clear spares other keys', async () => {
    await kv(opened.host).put('unrelated', 'kept');
    await storage.setItem('a', 1);
    await storage.setMeta('a', { owner: 'ann' });
    expect((await storage.getMeta('a')).owner).toBe('ann');
    const saved = await snapshot(storage, '');
    await storage.clear();
    expect(await storage.getKeys()).toEqual([]);
    await restoreSnapshot(storage, saved);
    expect(await storage.getItem('a')).toBe(1);
    expect((await kv(opened.host).get('unrelated')).value).toBe('kept');
  });

  test('a watch reports the writes of another storage', async () => {
    const watching = open();
    const events = [];
    let done;
    const seen = new Promise((resolve) => {
      done = resolve;
    });
    await watching.watch((...event) => events.push(event) === 2 && done());
    await storage.setItem('w', 1);
    await storage.removeItem('w');
    await seen;
    await watching.dispose();
    expect(events).toEqual([
      ['update', 'w'],
      ['remove', 'w'],
    ]);
  });
});

test('ttl is in seconds, and an item overrides the default', async () => {
  const cluster = await openTestCluster();
  const storage = createStorage({ driver: synodDriver(cluster, { ttl: 600 }) });
  await storage.setItem('default', 1);
  await storage.setItem('longer', 1, { ttl: 3600 });
  await cluster.advance(300_000);
  expect(await storage.getKeys()).toEqual(['default', 'longer']);
  await cluster.advance(301_000);
  expect(await storage.getKeys()).toEqual(['longer']);
  await cluster.close();
});
