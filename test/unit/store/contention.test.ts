/** Checks the histories of updates and transactions that compete for one key, and the checker itself. */
import { setImmediate as turn } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../../src/base/prng.ts';
import { kv } from '../../../src/store/open.ts';
import { AppendHistory, appendByTransaction, appendByUpdate } from '../../support/append-history.ts';
import { KvCluster } from '../../support/kv-cluster.ts';

const test = suite('store contention');

test('the checker finds lost, repeated, refused and reordered appends, and a shared revision', () => {
  const judge = (stored: string, results: Record<string, [string, number]>) => {
    const history = new AppendHistory();
    for (const item of ['unknown', 'a', 'b', 'refused']) {
      history.begin(item);
      if (item in results) history.acknowledge(item, { value: results[item][0], revision: results[item][1] });
    }
    history.refuse('refused');
    return history.violation(stored) ?? 'none';
  };
  assert.is(judge('a,unknown,b,', { a: ['a,', 1], b: ['a,unknown,b,', 3] }), 'none');
  assert.match(judge('b,', { a: ['a,', 1], b: ['b,', 2] }), 'a was acknowledged');
  assert.match(judge('a,a,', { a: ['a,a,', 2] }), 'twice');
  assert.match(judge('refused,', {}), 'refused');
  assert.match(judge('b,a,', { a: ['b,a,', 2], b: ['b,', 1] }), 'began after');
  assert.match(judge('a,b,', { a: ['a,', 1], b: ['a,b,', 1] }), 'revision');
});

test('the updates and transactions of three handles are linearizable, although answers are lost', async () => {
  for (const seed of [1, 2, 3]) {
    const [prng, cluster, history] = [new Prng(seed), new KvCluster(), new AppendHistory()];
    const hosts = [0, 1, 2].map(() => cluster.process());
    const caller = async (id: number): Promise<void> => {
      const host = hosts[id % hosts.length];
      for (let round = 0; round < 8; round++) {
        const item = `${id}.${round}`;
        for (let pause = prng.range(0, 3); pause > 0; pause--) await turn();
        if (prng.chance(0.05)) host.lostAnswers = 1;
        history.begin(item);
        await prng
          .pick([appendByUpdate, appendByTransaction])(kv(host), 'k', item)
          .then(
            (result) => history.acknowledge(item, result),
            (error) => assert.is(error.code, 'ERR_SYNOD_OUTCOME_UNKNOWN'),
          );
      }
    };
    // A turn whose claim lost its answer ends only when it expires.
    const clock = setInterval(() => cluster.advance(100), 1);
    await Promise.all(Array.from({ length: 12 }, (_, id) => caller(id))).finally(() => clearInterval(clock));
    assert.is(history.violation((await kv(hosts[0]).get('k'))?.value ?? ''), undefined, `seed ${seed}`);
  }
});

test.run();
