/** The writes of a client that has yet to learn the routing are applied in call order. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../../src/client/index.ts';
import { kv, openNode } from '../../../../src/index.ts';
import { codeOf } from '../../../support/code-of.ts';
import { freePorts } from '../../../support/node-process.ts';

const test = suite('client: first writes');

test("a new client's commands and store writes keep their order, and a command keeps its own limits", async () => {
  const [port, peerPort] = await freePorts(2);
  const [listen, members] = [`127.0.0.1:${port}`, [`1@127.0.0.1:${peerPort}`]];
  await using node = await openNode({ id: 1, members, bootstrap: true, durability: 'memory', client: { listen } });
  await node.ready();
  for (const order of ['sp', 'ps', 'sps', 'psp']) {
    await using client = openClient({ url: `http://${listen}` });
    const store = kv(client);
    const write = (how: string, at: number) =>
      how === 's' ? store.put(order, `${at}`) : client.propose(order, kv.put(order, `${at}`));
    const writes = Promise.all([...order].map(write));
    const leaving = new AbortController();
    const aborted = codeOf(client.propose(order, kv.put(order, 'aborted'), { signal: leaving.signal }));
    leaving.abort();
    await writes;
    assert.equal([(await store.get(order))?.value, await aborted], [`${order.length - 1}`, 'ERR_SYNOD_ABORTED'], order);
  }
});

test.run();
