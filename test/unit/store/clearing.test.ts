/** `clear` starts over if the shard count changes, and must still report what its first pass has deleted. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../src/base/errors.ts';
import { kv } from '../../../src/store/open.ts';
import { codeOf } from '../../support/code-of.ts';
import { KvCluster } from '../../support/kv-cluster.ts';

const test = suite('store/clearing');

test('a clear that is refused after a resharding does not claim that nothing was done', async () => {
  const cluster = new KvCluster();
  const host = cluster.process();
  const store = kv(host);
  await store.put('a', 'x');
  host.propose = async (key, command) => {
    if (host.routing.shards > 1) throw new SynodError('ERR_SYNOD_TIMEOUT', 'Nothing was done.');
    cluster.apply(key, command);
    Object.assign(host, { routing: { ...host.routing, shards: 2 } });
    throw new SynodError('ERR_SYNOD_OUTCOME_UNKNOWN', 'The answer was lost.');
  };
  assert.is(await codeOf(store.clear('')), 'ERR_SYNOD_OUTCOME_UNKNOWN');
  assert.is(await store.get('a'), undefined);
});

test.run();
