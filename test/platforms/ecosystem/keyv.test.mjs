import keyvTestSuite, { keyvIteratorTests } from '@keyv/test-suite';
import { createCache } from 'cache-manager';
import Keyv6 from 'keyv';
import Keyv5 from 'keyv5';
import { kv } from 'synod';
import { KeyvSynod } from 'synod/keyv';
import { openTestCluster } from 'synod/testing';
import * as vitest from 'vitest';
import { KINDS, openHost } from './hosts.mjs';

const { afterAll, beforeAll, describe, expect, test } = vitest;
const VERSIONS = [
  [5, Keyv5],
  [6, Keyv6],
];

/** One of Keyv's tests gives two namespaces to one adapter, which KeyvSynod refuses. This opens another, as its error advises. */
function adapterPerNamespace(open) {
  let adapter = open();
  const get = (_, name) => (typeof adapter[name] === 'function' ? adapter[name].bind(adapter) : adapter[name]);
  const set = (_, name, value) => {
    if (name === 'namespace') adapter = open();
    return Reflect.set(adapter, name, value);
  };
  return new Proxy(adapter, { get, set });
}

describe.each(KINDS)('%s', (kind) => {
  let opened;
  const store = () => new KeyvSynod(opened.host);
  beforeAll(async () => {
    opened = await openHost(kind);
  });
  afterAll(() => opened.close());

  // This suite is written for Keyv 5.
  describe("Keyv's own suite", () => {
    keyvTestSuite(vitest, Keyv5, store);
    keyvIteratorTests(vitest, Keyv5, () => adapterPerNamespace(store));
  });

  test.each(VERSIONS)('Keyv %i clears and iterates one namespace only', async (version, Class) => {
    const open = (namespace) => new Class({ store: store(), namespace: `v${version}${namespace}` });
    const [outer, inner] = [open('a'), open('a/b')];
    await kv(opened.host).put('unrelated', 'kept');
    await outer.set('x', { n: 1 }, 3_600_000);
    await inner.set('x', { n: 2 });
    const entries = [];
    for await (const entry of outer.iterator()) entries.push(entry);
    expect(entries).toEqual([['x', { n: 1 }]]);
    await outer.clear();
    expect([await outer.get('x'), await inner.get('x')]).toEqual([undefined, { n: 2 }]);
    expect((await kv(opened.host).get('unrelated')).value).toBe('kept');
  });

  test('cache-manager computes a wrapped value once', async () => {
    const cache = createCache({ stores: [new Keyv6({ store: store(), namespace: 'manager' })] });
    let calls = 0;
    const load = () => cache.wrap('answer', () => ++calls, 3_600_000);
    expect([await load(), await load()]).toEqual([1, 1]);
  });
});

test('a second Keyv 5 cannot take over the namespace of an adapter', async () => {
  await using cluster = await openTestCluster();
  const store = new KeyvSynod(cluster);
  const first = new Keyv5({ store });
  first.namespace = 'users';
  await first.set('ann', 1);
  for (const options of [{ namespace: 'prices' }, {}])
    expect(() => new Keyv5({ store, ...options })).toThrow(/separate KeyvSynod/);
  expect(await new Keyv5({ store, namespace: 'users' }).get('ann')).toBe(1);
});

test.each(VERSIONS)('an expired entry of Keyv %i is removed from the store', async (_, Keyv) => {
  const cluster = await openTestCluster();
  await new Keyv({ store: new KeyvSynod(cluster) }).set('x', 1, 60_000.5);
  expect(await kv(cluster).count('keyv/')).toBe(1);
  await cluster.advance(61_000);
  expect(await kv(cluster).count('keyv/')).toBe(0);
  await cluster.close();
});
