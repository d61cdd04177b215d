/** Tests the context in which the function of an update runs. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv } from '../../../src/store/open.ts';
import { KvCluster } from '../../support/kv-cluster.ts';

const test = suite('store/update-context');

test("the function keeps its caller's async context, also after a conflict", async () => {
  const cluster = new KvCluster();
  const host = cluster.process();
  const propose = host.propose.bind(host);
  let rival: Promise<unknown> | undefined;
  host.propose = async (...call) => {
    rival ??= kv(cluster.process()).put('k', 'rival');
    await rival;
    return propose(...call);
  };
  const callers = new AsyncLocalStorage<string>();
  const seen: string[] = [];
  const update = (name: string) =>
    kv(host).update('k', () => {
      seen.push(`${name} as ${callers.getStore()}`);
      return name;
    });
  await Promise.all(['a', 'b'].map((name) => callers.run(name, update, name)));
  callers.disable();
  assert.equal(seen.sort(), ['a as a', 'a as a', 'b as b', 'b as b']);
});

test.run();
