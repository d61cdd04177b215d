/** These fixtures hold machines with transactions (stored-tenants-main.ts). They must never be regenerated. */
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { failedMessages, kv, restore } from '../../../src/index.ts';
import { effort } from '../../support/effort.ts';
import { MachineModules } from '../../support/machine-modules.ts';
import { unpackFixture } from '../../support/stored-directory.ts';
import { until } from '../../support/until.ts';
import { type Form, failedOf, partitionsOf, playRound, shardsOf, writeTenants } from './stored-tenants.ts';

const ENTRY = new URL('../../../src/index.js', import.meta.url).href;
const test = suite('transactions and partitions stored by releases 0.11 to 0.13');

// biome-ignore lint/suspicious/noExplicitAny: reason: source text has no types
async function assertWhole(db: any, form: Form, rounds: number): Promise<void> {
  const partitions = partitionsOf(form);
  const [first] = partitions;
  for (const partition of partitions) {
    for (let round = 1; round <= rounds; round++) {
      const [one, two] = [99 * (round - 1) - 1, 101 * (round - 1) + 1];
      assert.equal(await playRound(db, partition, round), [
        [one, two],
        [one + 100, two + 100],
      ]);
    }
    const listed = await db
      .index('byN')
      .list(partition === '' ? [] : [partition.slice(1, -1)])
      .toArray();
    assert.equal(
      listed.map(({ key, value }: { key: string; value: number }) => [key, value]),
      [99, 101].map((n, i) => [`${partition}account:${i + 1}`, n * rounds]),
    );
    assert.is((await kv(db, { machineValues: true }).get(`${partition}{account:1}n`))?.value, `${99 * rounds}`);
  }
  assert.match(await db.read(`${first}account:3`, 'giver'), /account:1$/);
  assert.equal(
    (await failedOf(failedMessages(db).list())).sort(),
    partitions.map((partition) => `${partition}account:1 > ${first}account:3`).sort(),
  );
  for (const partition of partitions) await until(() => db.read(`${partition}account:1`, 'rang'));
}

const LATEST: [Form, string][] = [
  ['one-shard', '343999b9'],
  ['partitioned', '4250dadc'],
];
const EARLIER: [Form, string][] = [
  ['one-shard', '39b2e097'],
  ['partitioned', '0.12'],
  ['one-shard', '4250dadc'],
  ['one-shard', 'afc8f294'],
];

for (const [form, release] of effort(LATEST, [...EARLIER, ...LATEST]))
  test(`a killed ${form} cluster of ${release} opens whole, and so does its backup`, async () => {
    using scratch = new MachineModules();
    unpackFixture(`tenants-${form}-${release}.br`, scratch.root);
    const machine = writeTenants(scratch.root, ENTRY, form);
    await using killed = await scratch.open(machine, { shards: shardsOf(form) });
    await assertWhole(killed, form, 2);
    const [directory, shards] = [join(scratch.root, 'restored'), form === 'partitioned' ? 3 : 1];
    await restore(join(scratch.root, 'tenants.synod'), directory, { shards });
    await using restored = await scratch.open(machine, { directory, shards });
    await assertWhole(restored, form, 1);
  });

test('a drop removes the ids that release 0.12 has stored for that partition, and no others', async () => {
  using scratch = new MachineModules();
  unpackFixture('tenants-partitioned-4250dadc.br', scratch.root);
  const machine = writeTenants(scratch.root, ENTRY, 'partitioned');
  // biome-ignore lint/suspicious/noExplicitAny: reason: source text has no types
  await using db: any = await scratch.open(machine, { shards: shardsOf('partitioned') });
  const [dropped, kept] = partitionsOf('partitioned');
  const before = await playRound(db, kept, 2);
  await db.dropPartition(dropped.slice(1, -1));
  // In an empty partition, the second round gives the replies of a first one.
  assert.equal(await playRound(db, dropped, 2), [
    [-1, 1],
    [99, 101],
  ]);
  assert.equal(await playRound(db, kept, 2), before);
});

test.run();
