/** Whenever the cluster is quiet, the last answer of each subscription equals a fresh read. A write runs few queries. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../../src/client/client.ts';
import { loadHostedMachine } from '../../../../src/machine/hosting/load.ts';
import { RUNS_IN_FLIGHT_MAX } from '../../../../src/machine-calls/query-runs.ts';
import { effort } from '../../../support/effort.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Host } from '../harness/host.ts';
import { idsOf, type Operator } from '../harness/operator.ts';
import { leaderFirst, startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';
import { LIVE_EPISODES, LiveScene, liveMachine, mine } from './live-episodes.ts';
import { Balancer, type Page, Pages, type Shop, shopAt } from './live-pages.ts';
import { FRESH, probe } from './live-probe.ts';

const test = suite('sim nodes: live queries');
await loadHostedMachine(liveMachine('version=2'));
const SETTINGS = {
  ...{ machine: liveMachine('version=1'), shards: 1, snapshotsKept: 1 },
  ...{ payloadBytesMax: 1 << 16, laneBytes: 1 << 20 },
};

function scripted(
  title: string,
  script: (scene: LiveScene, hosts: Host[]) => Promise<void>,
  seeds = 1,
  more = {},
): void {
  const play = async (operator: Operator): Promise<void> => {
    operator.around.hasEndpoints = true;
    operator.around.world.shortIntervalMs = 10;
    const hosts = await startVoters(operator, 3);
    for (const host of hosts) host.isFaulty = false;
    using balancer = new Balancer(operator);
    await using linked = openClient({ url: hosts.map(({ url }) => url), timeoutMs: 3000 });
    await using balanced = openClient({ url: balancer.url, timeoutMs: 5000 });
    await using pages = new Pages(operator);
    await script(new LiveScene(pages, { linked, balanced } as never, balancer), leaderFirst(hosts));
  };
  test(title, async () => void (await expectToPass(seedsFrom(1, seeds), play, { ...SETTINGS, ...more })));
}

scripted(
  'no page misses a write, whatever happens to the index or the node',
  async (scene) => {
    const { operator, pages } = scene;
    await scene.begin(8);
    await scene.rounds(effort(12, 40));
    for (const names = Object.keys(LIVE_EPISODES); names.length > 0;) {
      const [name] = names.splice(operator.prng.range(0, names.length), 1);
      operator.count(name);
      await LIVE_EPISODES[name](scene);
      await operator.ready();
      await pages.expectCurrent();
      await scene.rounds(effort(2, 5));
    }
  },
  effort(1, 12),
);

for (const shards of [1, 3])
  scripted(
    `no page misses a write through a change from 2 to ${shards} shards`,
    async ({ operator, clients, balancer }, hosts) => {
      const scenes = ['{a}', '{d}', '{e}'].map(
        (partition) => new LiveScene(new Pages(operator, partition), clients, balancer),
      );
      const inEach = (work: (scene: LiveScene) => Promise<unknown>) => Promise.all(scenes.map(work));
      const isDone = ({ node }: Host) => node?.status().shards.length === shards && node.status().reshard === undefined;
      for (const host of hosts) {
        // The pages of the first two nodes stay open through the change.
        if (host === hosts[2]) await inEach((scene) => scene.begin(3).then(() => scene.rounds(1)));
        await operator.ready();
        await operator.stop([host]);
        host.start({ members: idsOf(hosts), shards, reshard: 'rolling' });
      }
      // The other partitions stay idle, so their pages are waiting when the shards change.
      await operator.until('all have the new count', () => scenes[0].write(1).then(() => hosts.every(isDone)));
      await inEach((scene) => scene.pages.expectCurrent());
      for (const scene of scenes) await scene.rounds(4);
      await inEach(async ({ pages }) => pages[Symbol.asyncDispose]());
    },
    effort(1, 6),
    { machine: liveMachine('version=1&partitioned'), shards: 2 },
  );

/** Returns the number of queries that the pages run because of `action`. */
async function runsOf({ operator, pages }: LiveScene, action: () => Promise<unknown>): Promise<number> {
  const { runs } = probe;
  await action();
  await pages.expectCurrent();
  await operator.around.world.sleep(500);
  return probe.runs - runs;
}

const openMany = (pages: Pages, place: Host | Shop, count: number): Page[] =>
  Array.from({ length: count }, (_, i) => pages.open(place, mine(`u${i}`)));

scripted(
  'a write runs one query at each handle whose pages it can change, also after a failover',
  async (scene, hosts) => {
    const { operator, pages, clients } = scene;
    const place = (user: string, n: number) => pages.write(`order:${n}`, { name: 'line/0', value: { user, n } });
    for (let n = 0; n < 20; n++) await place('full', n);
    const places = [...hosts, clients.linked];
    await runsOf(scene, async () => {
      for (const at of places) {
        openMany(pages, at, 70);
        for (let i = 0; i < 10; i++) pages.open(at, mine('full'));
      }
    });
    assert.is(await runsOf(scene, () => place('u7', 100)), places.length);
    assert.is(await runsOf(scene, () => place('u8', 100)), 2 * places.length);
    assert.is(await runsOf(scene, () => place('full', 20)), 0);
    assert.is(await runsOf(scene, () => pages.write('order:0', { name: 'line/0' })), places.length);
    await hosts[0].stop('kill');
    await runsOf(scene, () => operator.ready().then(() => place('u1', 101)));
    assert.is(await runsOf(scene, () => place('u2', 102)), places.length);
  },
);

scripted('behind a load balancer, no query runs without a write', async (scene) => {
  const { operator, pages, clients } = scene;
  await runsOf(scene, async () => openMany(pages, clients.balanced, 5));
  for (let n = 0; n < 4; n++) {
    const runs = await runsOf(scene, () => pages.write('order:1', { name: 'line/0', value: { user: 'u1', n } }));
    assert.ok(runs >= 1 && runs <= 5, `${runs} runs`);
  }
  assert.is(await runsOf(scene, () => operator.around.world.sleep(10_000)), 0);
});

scripted('first answers take a few round trips at a distant node or client, and are fresh', async (scene, hosts) => {
  const { operator, pages, clients } = scene;
  const { world } = operator.around;
  await runsOf(scene, async () => pages.open(clients.linked, mine('u0')));
  operator.network.latencyMs = 40;
  for (const [n, place] of [hosts[1], clients.linked].entries()) {
    await hosts[0].execute(() => shopAt(hosts[0]).propose('order:1', { name: 'note', value: n }));
    const began = world.now;
    const opened = Array.from({ length: 16 * RUNS_IN_FLIGHT_MAX }, (_, i) =>
      pages.open(place, [{ note: 'order:1' }], `page:${i}`),
    );
    await operator.until('all have an answer', () => opened.every(({ answers }) => answers > 0));
    assert.ok(world.now - began <= 5 * 2 * operator.network.latencyMs, `${world.now - began} ms`);
    assert.ok(opened.every(({ answers, last }) => answers === 1 && last?.[0] === n));
    await Promise.all(opened.map((page) => pages.close(page)));
  }
});

scripted(
  'slow queries that together outlast the timeout take turns, and let plain reads pass',
  async ({ operator, pages }, [host]) => {
    const { world } = operator.around;
    world.costOf = (ms) => ms;
    const opened = Array.from({ length: 300 }, (_, i) =>
      pages.open(host, [{ workMs: 10 }, { note: 'order:1' }], `page:${i}`),
    );
    for (let value = 0; opened.some(({ answers }) => answers < 3); value++) {
      assert.ok(value < 100, 'some pages starve');
      const passed = await host.execute(async () => {
        await shopAt(host).propose('order:1', { name: 'note', value });
        const { runs } = probe;
        await shopAt(host).read(FRESH, []);
        // The worker runs further queries while the answer is on its way.
        return probe.runsBeforeFresh - runs;
      });
      assert.ok(passed <= 2 * RUNS_IN_FLIGHT_MAX, `${passed} queries ran during a read`);
      await world.sleep(200);
    }
  },
  1,
  { timeoutMs: 2000 },
);

scripted('slow queries of a remote client that together outlast its timeout take turns', async (scene) => {
  const { operator, pages, clients } = scene;
  const { world } = operator.around;
  world.costOf = (ms) => ms;
  const opened = Array.from({ length: 400 }, (_, i) =>
    pages.open(clients.linked, [{ workMs: 30 }, { note: 'order:1' }], `page:${i}`),
  );
  for (let value = 0; opened.some(({ answers }) => answers < 2); value++) {
    assert.ok(value < 150 && opened.every(({ answers }) => answers < 5), 'some pages starve');
    await pages.write('order:1', { name: 'note', value });
    await world.sleep(500);
  }
});

test.run();
