/** The writes of a client that has yet to learn the routing are applied in call order. */
import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Client, openClient } from '../../../../src/client/index.ts';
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

test("a new client's commands and store writes keep their order, whether or not it is given the machine", async () => {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'synod-first-writes-'));
  const path = join(directory.path, 'machine.mjs');
  writeFileSync(
    path,
    `import { defineMachine } from '${new URL('../../../../src/index.js', import.meta.url)}';
    export default defineMachine({ state: 'store', apply: (state, value) => void state.put('value', value) });`,
  );
  const [port, peerPort] = await freePorts(2);
  const [listen, members] = [`127.0.0.1:${port}`, [`1@127.0.0.1:${peerPort}`]];
  const settings = { id: 1, members, bootstrap: true, durability: 'memory', shards: 1, client: { listen } } as const;
  await using node = await openNode({ ...settings, machine: path });
  await node.ready();
  const { default: machine } = await import(pathToFileURL(path).href);
  const store = kv(node, { machineValues: true });
  for (const given of [{ machine }, {}])
    for (const order of ['sp', 'ps', 'sps', 'psp', 'pss', ...('machine' in given ? [] : ['pb', 'bp', 'pbs'])]) {
      await using client = openClient({ url: `http://${listen}`, ...given }) as unknown as Client;
      const keys = [...order].map((_, at) => `${'machine' in given}-${order}-${at}`);
      const write = (key: string, at: number) =>
        order[at] === 's'
          ? kv(client).put(key, 'v')
          : client.propose(key, order[at] === 'p' ? (1 as never) : Buffer.from('1'));
      await Promise.all(keys.map(write));
      const lists = keys.map((key, at) => Array.fromAsync(store.list(order[at] === 's' ? key : `{${key}}`)));
      const revisions = (await Promise.all(lists)).map(([entry]) => entry.revision);
      assert.equal(
        revisions,
        revisions.toSorted((a, b) => a - b),
        keys[0],
      );
    }
  await using client = openClient({ url: `http://${listen}` });
  const aborted = codeOf(client.propose('aborted', 1 as never, { signal: AbortSignal.abort() }));
  await kv(client).put('after', 'v');
  assert.is(await aborted, 'ERR_SYNOD_ABORTED', 'a command that has failed holds nothing back');
});

test.run();
