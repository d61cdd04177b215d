/** Every handle of a node packs puts with a TTL from its first command on. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Handle } from '../../../src/handles/handle.ts';
import { kv, openPort } from '../../../src/index.ts';
import { KvCalls } from '../../../src/store/kv-calls.ts';
import { KV_PUTS, SIDECAR_PREFIX_BYTES } from '../../../src/wire/kv/layout.ts';
import { RedeployedNodes } from '../../support/redeployed-nodes.ts';

const TTL_MS = 1e8;
const ENTRIES = Array.from({ length: 50 }, (_, i): [string, string] => [`key/${i}`, 'x']);

const untyped = (handle: object): Handle => KvCalls.of(handle as Handle).host as Handle;

/** Writes the entries with a TTL, and returns the number of packs that carried them. */
async function packsOf(handle: Handle): Promise<number> {
  const { send } = handle['calls'];
  let packs = 0;
  handle['calls'].send = function (kind, key, bytes, ...rest) {
    if (bytes[SIDECAR_PREFIX_BYTES] === KV_PUTS) packs += 1;
    send.call(this, kind, key, bytes, ...rest);
  };
  const store = kv(handle);
  await store.deleteMany(ENTRIES.map(([key]) => key));
  await store.putMany(ENTRIES, { ttlMs: TTL_MS });
  handle['calls'].send = send;
  for (const [key] of ENTRIES) assert.is(Math.round(Number(await store.ttl(key)) / TTL_MS), 1);
  return packs;
}

const test = suite('integration/calls/packed-ttls');

test('a node and a thread pack TTLs', async () => {
  await using stage = new RedeployedNodes();
  const machine = stage.modules.define('init: () => ({}), apply: () => 1');
  await stage.start(2, { machine, shards: 2 });
  await using thread = await openPort(stage.nodes[0].port());
  const handles = [stage.nodes[0], thread].map(untyped);
  for (const handle of handles) assert.is(await packsOf(handle), 2);
});

test.run();
