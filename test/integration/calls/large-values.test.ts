/** Large values pass through reused buffers, and no call may get another's bytes. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../src/client/index.ts';
import { bytes, kv } from '../../../src/index.ts';
import { openLocalNodes } from '../../support/local-nodes.ts';

const [CALLERS, ROUNDS] = [12, 4];

/** The sizes are close, so that a later value gets the buffer of an earlier one. */
const filledValue = (name: string, n: number): Buffer =>
  Buffer.alloc([5000, 70_000, 140_000][n % 3] + 37 * n, `${name} ${n},`);

const test = suite('integration/calls/large-values');

test('concurrent large writes of a handle, a client and HTTP requests are all stored whole', async () => {
  await using local = await openLocalNodes({
    shards: 1,
    workers: 1,
    spinUs: 0,
    timeoutMs: 120_000,
    client: { listen: 0 },
  });
  const [node] = local.nodes;
  await using client = openClient({ url: node.clientUrl as string, timeoutMs: 120_000 });
  const [embedded, remote] = [kv(node, { codec: bytes }), kv(client, { codec: bytes })];
  const writers: Record<string, (key: string, value: Buffer) => Promise<unknown>> = {
    embedded: (key, value) => embedded.put(key, value),
    remote: (key, value) => remote.put(key, value),
    http: async (key, value) => {
      const response = await fetch(`${node.clientUrl}/kv/${key}`, { method: 'PUT', body: new Uint8Array(value) });
      assert.is(response.status, 200, await response.text());
    },
  };
  const check = async (name: string, n: number): Promise<void> =>
    assert.ok(filledValue(name, n).equals((await remote.get(`${name}-${n}`))?.value as Uint8Array), `${name}-${n}`);
  const caller = async (name: string, first: number): Promise<void> => {
    for (let n = first; n < CALLERS * ROUNDS; n += CALLERS) {
      await writers[name](`${name}-${n}`, filledValue(name, n));
      await check(name, n);
    }
  };
  await Promise.all(Object.keys(writers).flatMap((name) => Array.from({ length: CALLERS }, (_, n) => caller(name, n))));
});

test.run();
