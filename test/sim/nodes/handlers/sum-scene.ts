/** Steps for scripts that deploy variants of sum-machine.ts. */
import * as assert from 'uvu/assert';
import { loadHostedMachine } from '../../../../src/machine/hosting/load.ts';
import { effort } from '../../../support/effort.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { launch, read } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';

export const sum = (query: string): string => new URL(`../machines/sum-machine.js?${query}`, import.meta.url).href;

/** Runs the script on the first machine. All of `machines` must be loaded before time becomes virtual. */
export async function scripted(
  machines: readonly string[],
  script: (operator: Operator) => Promise<void>,
): Promise<void> {
  for (const url of machines) await loadHostedMachine(url);
  await expectToPass(seedsFrom(1, effort(1, 4)), script, { shards: 1, machine: machines[0] });
}

export async function deploy(operator: Operator, host: Host, machine: string): Promise<void> {
  await host.stop('close');
  await launch(operator, host, machine);
  await operator.ready([host]);
}

export async function expectSum(operator: Operator, hosts: readonly Host[], expected: number): Promise<void> {
  for (const host of hosts) {
    await operator.until(`node ${host.id} answers`, async () => typeof (await read(host)) === 'number');
    assert.is(await read(host), expected);
  }
}
