/** Every node names the one whose clock is off, although none of them runs a monitor or a client endpoint. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Overview } from '../../../../src/api/status/overview.ts';
import { effort } from '../../../support/effort.ts';
import { interrupt } from '../episodes/episodes.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';

const test = suite('sim node clocks');
/** Longer than the time between two comparisons. */
const NOTICED_MS = 4000;

async function problemsAt(host: Host): Promise<string> {
  const { problems } = (await host.execute(async () => host.node?.assess?.())) as Overview;
  return problems.flatMap(({ what }) => (what.includes('clock') ? [what] : [])).join();
}

/** Returns the metric of the alert, in whole seconds. */
async function metricAt(host: Host): Promise<number> {
  const samples = await host.execute(async () => host.node?.healthSamples?.());
  return Math.round(samples?.find(({ name }) => name === 'synod_node_clock_offset_seconds')?.value ?? Number.NaN) + 0;
}

const run = (script: (operator: Operator, hosts: Host[]) => Promise<void>): Promise<unknown> =>
  expectToPass(seedsFrom(1, effort(1, 10)), async (operator) => script(operator, await startVoters(operator, 3)), {
    shards: 1,
  });

test('a clock that is set wrong is named until it is corrected', async () => {
  await run(async (operator, hosts) => {
    const { world } = operator.around;
    world.skewsMs.set(1, 600_000);
    await world.sleep(NOTICED_MS);
    assert.equal(await Promise.all(hosts.map(metricAt)), [600, 0, 0]);
    for (const host of hosts) assert.is(await problemsAt(host), 'the clock of node 1 is 10 minutes ahead');
    await operator.stop(hosts.splice(2));
    await world.sleep(NOTICED_MS);
    for (const host of hosts) assert.is(await problemsAt(host), 'the clocks of node 1 and node 2 differ by 10 minutes');
    world.skewsMs.delete(1);
    assert.is(await problemsAt(hosts[0]), '');
    await world.sleep(NOTICED_MS);
    for (const host of hosts) assert.is(await problemsAt(host), '');
  });
});

test('a paused node and slow links raise no alarm', async () => {
  await run(async (operator, hosts) => {
    const { world } = operator.around;
    operator.network.latencyMs = 150;
    const resume = interrupt(operator, hosts[0], 'pause');
    await world.sleep(8000);
    resume();
    for (let look = 0; look < 10; look++) {
      for (const host of hosts) assert.is(await problemsAt(host), '');
      await world.sleep(500);
    }
    assert.equal(await Promise.all(hosts.map(metricAt)), [0, 0, 0]);
  });
});

test.run();
