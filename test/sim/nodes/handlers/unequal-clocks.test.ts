/** While a majority runs, nothing ends early, whatever the nodes' clocks say. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { loadHostedMachine } from '../../../../src/machine/hosting/load.ts';
import { effort } from '../../../support/effort.ts';
import { onStep } from '../episodes/reshard-episode.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { callAt, launch, shardAt, startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';

const HOUR_MS = 3_600_000;
const TTL_MS = 600_000;
const MACHINE = new URL('../machines/codes-machine.js?version=1', import.meta.url).href;

const leads = (host: Host): boolean => host.node !== undefined && shardAt(host).role === 'leader';

async function restart(operator: Operator, host: Host, how: 'close' | 'kill' = 'close'): Promise<void> {
  await host.stop(how);
  await launch(operator, host);
  await operator.ready();
}

/** Node 1 is the preferred leader, and its clock is the one that is furthest ahead. */
const EVENTS: Record<string, (operator: Operator, hosts: Host[]) => Promise<void>> = {
  async 'a rolling restart'(operator, hosts) {
    for (const host of [...hosts].reverse()) await restart(operator, host);
  },
  'a kill of the leader': (operator, [first]) => restart(operator, first, 'kill'),
  async 'a crash of each worker'(operator, hosts) {
    for (const host of hosts) {
      host.crashWorker();
      await operator.around.world.sleep(3000);
      await operator.ready();
    }
  },
  async "a long absence, which ends with the leader's close"(operator, [first, ...others]) {
    await first.stop('kill');
    await operator.around.world.sleep(20_000);
    await operator.fill(others[0], 300);
    await launch(operator, first);
    await operator.ready();
    await restart(operator, others.find(leads) ?? others[0]);
  },
  async 'a rolling resharding'(operator, hosts) {
    for (const host of hosts) {
      host.commandLine = { ...host.commandLine, shards: 3, reshard: 'rolling' };
      if (host === hosts[2]) operator.onResharding();
      await restart(operator, host);
      // The leader of the new shards then has a clock that is ahead of their calendar.
      if (host === hosts[0]) onStep(host, 'switch', () => void (operator.around.world.wallStepMs += 3 * HOUR_MS));
    }
    const isDone = ({ node }: Host): boolean => node?.status().shards.length === 3;
    await operator.until('the nodes have resharded', () => hosts.every(isDone));
    operator.around.settings.shards = 3;
  },
};

const test = suite('sim node unequal clocks');

for (const [name, event] of Object.entries(EVENTS))
  test(`${name} shortens no TTL and no timer`, async () => {
    await loadHostedMachine(MACHINE);
    const script = async (operator: Operator): Promise<void> => {
      const { world } = operator.around;
      const hosts = await startVoters(operator, 3);
      for (const { id } of hosts) world.skewsMs.set(id, (2 - id) * HOUR_MS);
      const startMs = world.now;
      await callAt(hosts[1], 'propose', 'code', TTL_MS);
      await world.sleep(5000);
      await event(operator, hosts);
      await operator.until('node 1 leads again', () => leads(hosts[0]));
      await operator.ready();
      const leftMs = (await callAt(hosts[0], 'read', 'code', 'code')) as number;
      const lateMs = world.now + leftMs - (startMs + TTL_MS);
      assert.ok(lateMs >= 0 && lateMs < 15_000, `the value ends ${lateMs} ms late`);
      assert.is(await callAt(hosts[0], 'read', 'code', 'seen'), 0);
    };
    await expectToPass(seedsFrom(1, effort(1, 10)), script, { shards: 2, machine: MACHINE });
  });

test.run();
