/** Every handle of a node learns when a shard has the rules for packs with TTLs, and sends none before. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { PACKED_TTLS_FROM, RULES_13 } from '../../../src/base/rules.ts';
import type { Handle } from '../../../src/handles/handle.ts';
import { kv, openPort } from '../../../src/index.ts';
import { KvCalls } from '../../../src/store/kv-calls.ts';
import { KV_PUTS, SIDECAR_PREFIX_BYTES } from '../../../src/wire/kv/layout.ts';
import { RedeployedNodes } from '../../support/redeployed-nodes.ts';
import { until } from '../../support/until.ts';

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

test('a node and a thread that opened before the new rules pack TTLs once those have begun', async () => {
  await using stage = new RedeployedNodes();
  const machine = stage.modules.define('init: () => ({}), apply: () => 1');
  const earlier = join(stage.modules.root, 'earlier.mjs');
  writeFileSync(
    earlier,
    `import machine from './machine-0.mjs';
    const createMachine = (options) => Object.assign(machine.createMachine(options), { latestLevel: ${RULES_13} });
    export default { ...machine, createMachine };`,
  );
  await stage.start(2, { machine: earlier, shards: 2 });
  await stage.restart(0, { machine });
  await using thread = await openPort(stage.nodes[0].port());
  const handles = [stage.nodes[0], thread].map(untyped);
  for (const handle of handles) assert.is(await packsOf(handle), 0);
  await stage.restart(1, { machine });
  await until(() => [0, 1].every((shard) => handles[1].rulesIn(shard) >= PACKED_TTLS_FROM));
  for (const handle of handles) assert.is(await packsOf(handle), 2);
});

test.run();
