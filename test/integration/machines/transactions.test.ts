/** `proposeAtomic` and `readAtomic` on real handles, threads, clients and directories. */

import { rejects } from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { json } from '../../../src/api/codecs/codecs.ts';
import { structured } from '../../../src/api/codecs/structured-codec.ts';
import { allowsTransactions, RULES_13 } from '../../../src/base/rules.ts';
import { openClient } from '../../../src/client/index.ts';
import {
  combineMachines,
  defineMachine,
  kv,
  loadConfig,
  type Machine,
  openCluster,
  openPort,
  restore,
  type StoreView,
} from '../../../src/index.ts';
import { refusal } from '../../../src/machine/definition/refusal.ts';
import { openTestCluster, type Random, simulate } from '../../../src/testing/index.ts';
import { add, bankWith } from '../../support/atomic-bank.ts';
import { openEndpoint } from '../../support/http-endpoint.ts';
import { MachineModules, type UntypedMachine } from '../../support/machine-modules.ts';
import { RedeployedNodes } from '../../support/redeployed-nodes.ts';
import { until } from '../../support/until.ts';

const test = suite('transactions');

const SUMS = `state: 'store', query: (state) => state.get('n'), apply(state, n) { state.put('n', (state.get('n') ?? 0) + n); return state.get('n'); }`;
const PAIR = [
  ['ann', 1],
  ['bob', 2],
] as const;
const SLOW = { timeoutMs: 120_000 };
const reversed = {
  encode: (value: unknown) => json.encode(value).toReversed(),
  decode: (bytes: Uint8Array) => json.decode(bytes.toReversed()),
};

for (const [name, codec] of Object.entries({ json, structured, reversed }))
  test(`a handle and both protocols of a client give the same results with the codec ${name}`, async () => {
    const machine: UntypedMachine = bankWith({ codec });
    await using bank = await openTestCluster({ machine, ...SLOW });
    const entries = [add('ann', 5), add('bob', 2)];
    assert.equal(await bank.proposeAtomic(entries, { id: 'first' }), [5, 2]);
    for (const protocol of ['resp', 'http']) {
      const endpoint = await openEndpoint({
        target: bank.inBytes,
        listen: { host: '127.0.0.1', port: 0 },
        payloadBytesMax: 1 << 16,
        ...SLOW,
        ...(protocol === 'http' && { upgrade: false as const }),
      });
      const { url } = endpoint;
      await using client =
        codec === reversed
          ? openClient({ url, machine, timeoutMs: SLOW.timeoutMs })
          : openClient<UntypedMachine>({ url, timeoutMs: SLOW.timeoutMs });
      try {
        assert.equal(await client.proposeAtomic(entries, { id: 'first' }), [5, 2]);
        assert.equal(await client.proposeAtomic([add('ann', -1), add('ann', 1)]), [4, 5]);
        await rejects(client.proposeAtomic([add('ann', 3), add('bob', -3)]), { machineData: 2, entry: 1 });
        await rejects(
          client.readAtomic([
            ['ann', 0],
            ['bob', 'throw'],
          ]),
          { machineData: 7, entry: 1 },
        );
        assert.equal(
          await client.readAtomic([
            ['ann', 0],
            ['bob', 0],
          ]),
          [{ balance: 5 }, { balance: 2 }],
        );
        assert.equal([await client.proposeAtomic([]), client.protocol], [[], protocol]);
      } finally {
        await client.close();
        await endpoint.close();
      }
    }
  });

test('replies that are too long together are lost, but the transaction is applied whole', async () => {
  await using bank = await openTestCluster({ machine: bankWith(), replicas: 3, ...SLOW });
  const echo = ['ann', { type: 'echo', size: 600_000 }] as const;
  await rejects(bank.proposeAtomic([add('ann', 1), echo, echo, add('bob', 1)]), { code: 'ERR_SYNOD_REPLY_EVICTED' });
  assert.equal(await bank.proposeAtomic([add('ann', 1), add('bob', 1)]), [2, 2]);
  await bank.propose('cy', { type: 'fill', size: 600_000 });
  await rejects(
    bank.readAtomic([
      ['cy', 0],
      ['cy', 0],
      ['cy', 0],
    ]),
    { code: 'ERR_SYNOD_PAYLOAD_TOO_LARGE' },
  );
});

test('no index, watch or subscription shows half of an order and its stock', async () => {
  const article = defineMachine({
    state: 'store',
    apply(state, units: number) {
      if (units === 0) throw refusal('SOLD_OUT', 'Sold out.');
      state.put('sold', (state.get('sold') ?? 0) + units);
    },
    query: (state) => state.get<number>('sold') ?? 0,
  });
  const order = defineMachine({
    state: 'store',
    apply: (state, n: number) => state.put('n', n),
    query() {},
    indexes: { orders: { of: 'n' } },
  });
  const kinds = { 'order:': order, 'article:': article };
  await using shop = await openTestCluster({
    machine: combineMachines({ name: 'shop', version: 1, transactions: true, kinds }),
    ...SLOW,
  });
  await shop.propose('article:other', 1);
  const after = (await kv(shop, { machineValues: true }).get('{article:other}sold'))?.revision as number;
  await using answers = shop.subscribe('article:lamp', null);
  const seen: Promise<number | undefined>[] = [];
  for (let n = 0; n < 40; n++) {
    const sale = shop.proposeAtomic([
      [`order:${n}a`, n],
      ['article:lamp', 1],
      [`order:${n}b`, n],
      ['article:lamp', n % 2],
    ]);
    seen.push(shop.index('orders').count());
    await (n % 2 === 0 ? rejects(sale, { entry: 3 }) : sale);
    if (n % 8 === 1) assert.is((await answers.next()).value, n + 1);
  }
  assert.equal(
    (await Promise.all(seen)).filter((count = 1) => count % 2 !== 0),
    [],
  );
  assert.is(await shop.index('orders').count(), 40);
  const revisions: number[] = [];
  for await (const { revision } of kv(shop, { machineValues: true }).watch('', { after }))
    if (revisions.push(revision) === 60) break;
  assert.equal(
    revisions,
    [...new Set(revisions)].flatMap((revision) => [revision, revision, revision]),
  );
});

test('a new directory gets one shard, and no data moves to another count until the option is gone', async () => {
  using modules = new MachineModules();
  const machine = modules.define(`${SUMS}, transactions: true`);
  const file = join(modules.root, 'backup');
  const { config } = await loadConfig({ options: { directory: modules.data, replicas: 1, ...SLOW } });
  {
    await using bank = await openCluster<UntypedMachine>({ ...config, machine });
    await using thread = await openPort<UntypedMachine>(bank.port());
    assert.equal(
      [await thread.proposeAtomic(PAIR), await thread.readAtomic(PAIR)],
      [
        [1, 2],
        [1, 2],
      ],
    );
    await bank.backup(file);
  }
  await rejects(modules.open(machine, { shards: 2, reshard: true }), /one shard, not on 2/);
  await rejects(restore(file, join(modules.root, 'copy'), { machine, shards: 2 }), /one shard, not on 2/);
  await using plain = await modules.open(modules.define(SUMS), { shards: 2, reshard: true });
  assert.is(await plain.read('bob', 0), 2);
  await rejects(plain.proposeAtomic(PAIR), { code: 'ERR_SYNOD_CONFIG' });
  await plain.close();
  // Release 0.14 reads up to format 12.
  assert.is(JSON.parse(readFileSync(join(modules.data, 'cluster.json'), 'utf8')).format, 13);
  await rejects(openCluster({ ...config, machine }), /shards: 1 and reshard: 'rolling'/);
});

test('a transaction waits until every member has the option, and only then does the directory record it', async () => {
  await using stage = new RedeployedNodes();
  const [plain, machine] = [SUMS, `${SUMS}, transactions: true`].map((fields) => stage.modules.define(fields));
  const rules = (): number => JSON.parse(readFileSync(join(stage.directoryOf(0), 'node.json'), 'utf8')).rules;
  await stage.start(2, { machine: plain, shards: 1 });
  await until(() => rules() >= RULES_13);
  await stage.restart(0, { machine });
  const waiting = stage.nodes[0].proposeAtomic(PAIR);
  assert.equal([await stage.nodes[0].propose('ann', 10), allowsTransactions(rules())], [10, false]);
  await stage.restart(1, { machine });
  assert.equal([await waiting, allowsTransactions(rules())], [[11, 2], true]);
});

test('simulate generates transactions, and checks an invariant across keys after each', async () => {
  const run = (fee: number) =>
    simulate(bankWith() as Machine<unknown, unknown, unknown, StoreView>, {
      seeds: 4,
      call: ({ integer, pick }: Random) => {
        const amount = pick([3, -2]);
        return [['inbox', { type: 'effects' }], add(`w${integer(1, 3)}`, amount), add('total', amount + fee)];
      },
      invariant: (state, key, states) =>
        key !== 'total' ||
        (state.get('balance') ?? 0) === [...states('w').values()].reduce((sum, one) => sum + one.get('balance'), 0),
    });
  const { commands, rejected } = await run(0);
  assert.ok(rejected > 0 && rejected < commands);
  await rejects(run(1), /invariant returned false.\nafter\n {2}\[\["inbox".*\nRepeat/);
  await rejects(simulate(bankWith({ transactions: false }), { call: () => [add('ann', 1)] }), /transactions: true/);
});

test.run();
