/** A write whose repetition meets another cluster. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { NodePool, OtherCluster } from '../../../src/client/node-pool.ts';

const test = suite('client/node-pool, at another cluster');

test('an unanswered write has an unknown outcome, and the error says why its repetition failed', async () => {
  const pool = new NodePool([new URL('http://127.0.0.1:1'), new URL('http://127.0.0.1:2')]);
  const controller = new AbortController();
  let attempts = 0;
  const send = (): Promise<never> => {
    if (++attempts === 1) return new Promise(() => {});
    setImmediate(() => controller.abort());
    return Promise.reject(new OtherCluster('It is another.'));
  };
  const call = pool.run({ kind: 'idempotent', timeoutMs: 60_000, signal: controller.signal, send });
  const error = await call.catch((thrown) => thrown);
  assert.is(error.code, 'ERR_SYNOD_OUTCOME_UNKNOWN');
  assert.match(error.message, /It is another\.$/);
});

test.run();
