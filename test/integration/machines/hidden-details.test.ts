/** A machine's exception reaches the logger and `cause`, but neither a caller's message nor the status. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { SynodError } from '../../../src/index.ts';
import { MachineModules } from '../../support/machine-modules.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/machines/hidden-details');

function recorder() {
  const lines: string[] = [];
  const note = (_: object, text: string): void => void lines.push(text);
  return { lines, logger: { debug() {}, info() {}, warn: note, error: note } };
}

async function assertHidden(call: Promise<unknown>, code: string): Promise<SynodError> {
  const error = (await call.catch((error: unknown) => error)) as SynodError;
  assert.is(error.code, code);
  assert.not.match(error.message + JSON.stringify(error), 'secret');
  assert.match(String(error.cause), 'secret');
  return error;
}

test('a bug in a command, a query, a transaction or a subscription', async () => {
  using modules = new MachineModules();
  const { lines, logger } = recorder();
  const machine = modules.define(`state: 'store', transactions: true,
    apply: (_state, isBug) => isBug && BigInt('secret'), query: (_state, isBug) => isBug && BigInt('secret')`);
  await using cluster = await modules.open(machine, { durability: 'memory', shards: 1, logger });
  const entries = [
    ['a', false],
    ['b', true],
  ] as const;
  for (const call of [
    () => cluster.propose('k', true, { id: 'repeated' }),
    () => cluster.propose('k', true, { id: 'repeated' }),
    () => cluster.read('k', true),
    () => cluster.subscribe('k', true)[Symbol.asyncIterator]().next(),
  ])
    await assertHidden(call(), 'ERR_SYNOD_MACHINE_BUG');
  assert.is((await assertHidden(cluster.proposeAtomic(entries), 'ERR_SYNOD_MACHINE_BUG')).entry, 1);
  assert.is((await assertHidden(cluster.readAtomic(entries), 'ERR_SYNOD_MACHINE_BUG')).entry, 1);
  await until(() => lines.some((line) => line.includes('secret')));
});

test('a failed snapshot and a stopped shard', async () => {
  using modules = new MachineModules();
  const { lines, logger } = recorder();
  const machine = modules.define(`version: 1, init: () => ({}), query: () => 0,
    apply(state, command) { state.secret = command === 0 ? new (class Account {})() : command.no.such; }`);
  await using cluster = await modules.open(machine, { shards: 1, logger });
  await cluster.propose('k', 0);
  cluster.snapshot(0);
  await until(() => JSON.stringify(cluster.status()).includes('the machine threw'));
  await assertHidden(cluster.propose('k', { password: 'secret' }), 'ERR_SYNOD_MACHINE_FAILED');
  await assertHidden(cluster.read('other', 0), 'ERR_SYNOD_MACHINE_FAILED');
  const status = JSON.stringify(cluster.status());
  assert.match(status, 'The state machine threw');
  assert.not.match(status, /secret|Account/);
  for (const pattern of [/snapshot.*Account/, /Command.*secret/])
    await until(() => lines.some((line) => pattern.test(line)));
});

test.run();
