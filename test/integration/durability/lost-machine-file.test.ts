/** The time zone of a machine is stored only in `machine.json`, so the loss of that file must not change it silently. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openCluster, openNode } from '../../../src/index.ts';
import { MachineModules, type UntypedMachine } from '../../support/machine-modules.ts';
import { freePorts } from '../../support/node-process.ts';
import { unpackFixture } from '../../support/stored-directory.ts';
import { CUSTOMERS, SHARDS, writeOrders } from '../compatibility/stored-orders.ts';
import { writeAuctions } from '../compatibility/stored-refusals.ts';

const ENTRY = new URL('../../../src/index.js', import.meta.url).href;
const TOKYO_HOUR = 9;

const test = suite('integration/durability/lost-machine-file');

function unpackWithoutFile({ data }: MachineModules, fixture: string, into: string) {
  unpackFixture(`${fixture}-6128d894.br`, into);
  rmSync(join(data, 'machine.json'));
  return { directory: data, shards: SHARDS, timeoutMs: 120_000, spinUs: 0 };
}

test("a cluster takes its time zone from a replica's copy", async () => {
  using scratch = new MachineModules();
  const options = unpackWithoutFile(scratch, 'orders-cluster-closed', scratch.data);
  await using cluster = await openCluster<UntypedMachine>({
    ...options,
    machine: writeOrders(scratch.root, ENTRY, 'plain', 2),
  });
  assert.is((await cluster.read(CUSTOMERS[0], null)).hour, TOKYO_HOUR);
});

test('a node has no copy, and warns', async () => {
  using scratch = new MachineModules();
  const options = unpackWithoutFile(scratch, 'refusals', scratch.root);
  // This directory was restored, and would remember the zone of its backup.
  rmSync(join(scratch.data, 'origin.json'));
  const warnings: string[] = [];
  const warn = (_fields: object, text: string): void => void warnings.push(text);
  const logger = { debug: () => {}, info: () => {}, warn, error: warn };
  const members = `1@127.0.0.1:${await freePorts(1)}`;
  await using _node = await openNode({
    ...options,
    machine: writeAuctions(scratch.root, ENTRY),
    id: 1,
    members,
    logger,
  });
  assert.match(warnings.join(), /has no machine.json, so the machine now runs in the time zone/);
});

test.run();
