/** Running nodes adopt a second kind, and no entrance reaches its private handlers. */
import { rejects } from 'node:assert/strict';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../src/client/index.ts';
import { combineMachines, defineMachine, kv, openPort } from '../../../src/index.ts';
import { openTestCluster } from '../../../src/testing/index.ts';
import { TYPED_REJECTED } from '../../../src/wire/typed-protocol.ts';
import type { UntypedMachine } from '../../support/machine-modules.ts';
import { RedeployedNodes } from '../../support/redeployed-nodes.ts';
import { until } from '../../support/until.ts';

const test = suite('kinds on nodes');

const kind = (name: string, more = ''): string =>
  `defineMachine({ state: 'store', apply: { who: () => '${name}' }, onMessage: { mint() {} }, query: () => '${name}', ${more} })`;

test('a rolling deployment adds a kind, which every entrance then selects', async () => {
  await using stage = new RedeployedNodes();
  const { nodes } = stage;
  const combined = (more: string): string =>
    stage.save(
      `combineMachines({ name: 'bank', version: 2, kinds: { '': ${kind('wallet')}, 'card:': ${kind('card')} }, ${more} })`,
    );
  await stage.start(2, { shards: 2, machine: stage.save(kind('wallet', "name: 'bank', version: 1")) });
  // A new node is ready before its first switch, which is when its directory records the kinds.
  await until(() => nodes.every((node) => node.status().machine?.activeVersion === 1));
  await rejects(stage.restart(0, { machine: combined('') }), {
    code: 'ERR_SYNOD_DIRECTORY_MISMATCH',
    message: /since/,
  });

  const machine = combined("since: { 'card:': 2 }");
  await stage.restart(0, { machine });
  const waiting = nodes[0].propose('card:1', { type: 'who' });
  assert.is(await nodes[1].propose('card:1', { type: 'who' }), 'wallet');
  await stage.restart(1, { machine });
  assert.is(await waiting, 'card');

  const url = `http://127.0.0.1:${stage.clientPortOf(0)}`;
  await using client = openClient<UntypedMachine>({ url });
  await using thread = await openPort<UntypedMachine>(nodes[0].port());
  for (const handle of [nodes[1], client, thread]) {
    assert.equal([await handle.propose('card:1', { type: 'who' }), await handle.read('ann', null)], ['card', 'wallet']);
    await rejects(handle.propose('card:1', { type: 'mint' }), /no handler/);
  }
  const headers = { 'content-type': 'application/octet-stream' };
  const response = await fetch(`${url}/propose?key=card:1`, { method: 'POST', body: '{"type":"mint"}', headers });
  assert.is(new Uint8Array(await response.arrayBuffer())[0], TYPED_REJECTED);
});

test('an ended kind has no index', async () => {
  const base = { state: 'store', apply() {}, query() {} } as const;
  const card = defineMachine({ ...base, indexes: { cards: { of: 'card' } } });
  const user = defineMachine({ ...base, indexes: { users: { of: 'user' } } });
  const kinds = { 'card:': card, 'user:': user };
  const machine = combineMachines({ name: 'bank', version: 2, kinds, until: { 'card:': 2 } });
  await using bank = await openTestCluster({ machine });
  await kv(bank, { machineValues: true }).put('{card:1}card', '1');
  await rejects(bank.index('cards').count(), { code: 'ERR_SYNOD_CONFIG' });
  assert.equal([await bank.index('users').count(), await kv(bank, { machineValues: true }).count('{card:')], [0, 1]);
});

test.run();
