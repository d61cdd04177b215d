/** A `defineMachine` machine in a cluster that also serves keys and locks. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { lock } from '../../../src/client/recipes/index.ts';
import { kv, openCluster } from '../../../src/index.ts';
import type ledger from '../examples/ledger.ts';

const machine = new URL('../examples/ledger.js', import.meta.url);

const test = suite('integration: typed machine');

test('a typed machine and its kv sidecar both keep their state across a restart', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'synod-typed-'));
  const open = () => openCluster<typeof ledger>({ machine, directory, durability: 'buffered', replicas: 1, shards: 1 });
  try {
    {
      await using bank = await open();
      assert.equal(await bank.propose('bank', { from: 'cash', to: 'ann', amount: 50 }), { ok: true, balance: -50 });
      const { ok, balance }: { ok: boolean; balance: number } = await bank.read('bank', 'ann');
      assert.equal([ok, balance], [true, 50]);
      await using held = await lock(bank, 'audit');
      await kv(bank).put('audit', 'running', { held });
    }
    await using bank = await open();
    assert.is((await bank.read('bank', 'ann')).balance, 50);
    assert.is((await kv(bank).get('audit'))?.value, 'running');
    const transfers = [10, 20].map((amount) => ['bank', { from: 'ann', to: 'cash', amount }] as const);
    assert.equal(
      (await bank.proposeMany(transfers)).map(({ balance }) => balance),
      [40, 20],
    );
    // @ts-expect-error reason: a query of this machine is a name
    assert.is((await bank.read('bank', 5)).ok, false);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
});

test.run();
