/** Simulated nodes log the level of rules without a command, and keep earlier releases out of their directories. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LATEST_LEVEL } from '../../../../src/base/rules.ts';
import { readNodeFile } from '../../../../src/storage/datadir/stored-formats.ts';
import { effort } from '../../../support/effort.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { launch, startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';

const test = suite('sim node rules');

const isRaised = ({ node }: Host): boolean => node?.rollout?.rules.applied === LATEST_LEVEL;

test('idle shards reach the level, and keep it after a power cut from which one member does not return', async () => {
  const script = async (operator: Operator): Promise<void> => {
    const hosts = await startVoters(operator, 3);
    await operator.until('every shard has the level', () => hosts.every(isRaised));
    for (const host of hosts) assert.is(await host.execute(async () => readNodeFile(host.paths.directory)?.format), 14);
    for (const host of hosts) host.kill(true);
    for (const host of hosts.slice(1)) await launch(operator, host);
    await operator.until('every shard has it again', () => hosts.slice(1).every(isRaised));
  };
  await expectToPass(seedsFrom(1, effort(1, 8)), script, { shards: 3 });
});

test.run();
