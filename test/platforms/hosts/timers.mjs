// The test that Jest and Vitest share. `runner` is `jest` or `vi`.
export function testFakeTimers(test, expect, runner) {
  test('the example and every kind of call work if the timers are faked before Synod is imported', async () => {
    runner.useFakeTimers();
    const log = runner.spyOn(console, 'log').mockImplementation(() => {});
    await import('./example.mjs');
    expect(log).toHaveBeenCalledWith('hello');
    const { callEmbedded, callRemote } = await import('./calls.mjs');
    await callEmbedded();
    await callRemote();
  }, 60_000);

  test('a test cluster, a lock and close work under fake timers', async () => {
    runner.useRealTimers();
    const { kv } = await import('synod');
    const { lock } = await import('synod/recipes');
    const { openTestCluster } = await import('synod/testing');
    const cluster = await openTestCluster();
    runner.useFakeTimers();
    const store = kv(cluster);
    const held = await lock(cluster, 'job');
    for (const value of ['a', 'b', 'c']) await store.put('key', value, { held, ttlMs: 60_000 });
    await held.release();
    expect((await store.getMany(['key']))[0].value).toBe('c');
    await cluster.advance(60_000);
    expect(await store.get('key')).toBeUndefined();
    await cluster.close();
    runner.useRealTimers();
  }, 60_000);
}
