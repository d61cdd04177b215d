/** A copy of a remote command with an id, which a slow node submits after a drop or a refusal. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../src/base/errors.ts';
import { openClient } from '../../../src/client/index.ts';
import { defineMachine } from '../../../src/index.ts';
import { openTestCluster } from '../../../src/testing/index.ts';
import { isRequest } from '../../../src/wire/kv/request.ts';
import { FaultProxy } from '../../support/fault-proxy.ts';
import { openEndpoint } from '../../support/http-endpoint.ts';
import { machine as tenants } from './tenant-machine.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the machine has no types
type Any = any;

const timeoutMs = 120_000;
const [REJECTED, UNKNOWN] = ['ERR_SYNOD_REJECTED', 'ERR_SYNOD_OUTCOME_UNKNOWN'];
const KEY = '{a}user';
const SIGN_UP = { put: { plan: 'free' } };

/** `received` has the commands with an id that have reached the node. */
async function serve(protocol: string, machine: Any = tenants): Promise<Any> {
  const db: Any = await openTestCluster({ machine, shards: 2, timeoutMs });
  const { rollout } = db.inBytes;
  const received: Uint8Array[] = [];
  const admit = rollout.gate.admit.bind(rollout.gate);
  rollout.gate.admit = (payload: Uint8Array, ...rest: unknown[]) => {
    if (isRequest(payload)) received.push(new Uint8Array(payload));
    return admit(payload, ...rest);
  };
  const endpoint = await openEndpoint({
    target: db.inBytes,
    listen: { host: '127.0.0.1', port: 0 },
    payloadBytesMax: 1 << 16,
    timeoutMs,
    ...(protocol === 'http' && { upgrade: false as const }),
  });
  const client = openClient({ url: endpoint.url, timeoutMs });
  return {
    ...{ db, rollout, client, received, url: endpoint.url },
    submit: (copy: Uint8Array) => db.inBytes.propose(KEY, copy),
    async [Symbol.asyncDispose]() {
      await client.close();
      await endpoint.close();
      await db.close();
    },
  };
}

/** Opens a client that reaches the node through a proxy, and directly if that is silent. */
async function connectTwice(url: string): Promise<Any> {
  const proxy = await FaultProxy.open(Number(new URL(url).port));
  const client = openClient({ url: [`http://127.0.0.1:${proxy.port}`, url], timeoutMs });
  return { client, proxy, [Symbol.asyncDispose]: () => client.close().then(() => proxy.close()) };
}

const test = suite('integration: late copies of remote commands');

for (const protocol of ['resp', 'http'])
  test(`${protocol}: no copy applies after a drop, and a new call with the same id does`, async () => {
    await using node = await serve(protocol);
    const { db, client, received, submit } = node;
    await client.propose(KEY, SIGN_UP, { id: 'create' });
    await client.proposeAtomic([[KEY, { put: { seats: 1 } }]], { id: 'seats' });
    await client.propose(KEY, SIGN_UP, { id: 'create' });
    assert.equal([client.protocol, received.length], [protocol, 3]);
    await client.dropPartition('a');
    for (const copy of received) await submit(copy);
    assert.equal(await db.read(KEY, 'names'), []);
    assert.equal(await client.propose(KEY, SIGN_UP, { id: 'create' }), ['plan']);
  });

for (const protocol of ['resp', 'http'])
  test(`${protocol}: a refusal that leaves the id unused is an unknown outcome if another copy is under way`, async () => {
    const strict = defineMachine({ state: 'store', apply: { known: () => 1 }, query: () => null });
    await using node = await serve(protocol, strict);
    await using twice = await connectTwice(node.url);
    const { client, proxy } = twice;
    const outcomeOf = (type: string) => client.propose('k', { type }, { id: type }).catch(({ code }: Any) => code);
    assert.is(await outcomeOf('typo'), REJECTED);
    proxy.block();
    // Over HTTP, the silent node has only the first command.
    const last = protocol === 'http' ? REJECTED : UNKNOWN;
    assert.equal(await Promise.all(['typo', 'known', 'other typo'].map(outcomeOf)), [UNKNOWN, 1, last]);
  });

test('http: a command that was sent only once gets its error, although another of its batch has a copy', async () => {
  await using node = await serve('http');
  await using twice = await connectTwice(node.url);
  const { client, proxy } = twice;
  const outcomeOf = (id: string) => client.propose(KEY, SIGN_UP, { id }).catch(({ code }: Any) => code);
  await outcomeOf('first');
  proxy.block();
  const { gate } = node.rollout;
  const { admit } = gate;
  gate.admit = (...call: unknown[]) => {
    if (node.received.length === 2) throw new SynodError('ERR_SYNOD_VALUE', 'Any words.');
    return admit(...call);
  };
  assert.equal(await Promise.all(['copied', 'refused'].map(outcomeOf)), [['plan'], 'ERR_SYNOD_VALUE']);
});

test('other callers of /routing get only the routing', async () => {
  await using node = await serve('http');
  assert.equal(await (await fetch(`${node.url}/routing`)).json(), node.db.inBytes.routing);
});

test.run();
