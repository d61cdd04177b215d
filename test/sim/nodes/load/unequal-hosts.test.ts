/** Saturated nodes of unequal speed, in virtual time: their lag, their failovers, and their restarts. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Overview } from '../../../../src/api/status/overview.ts';
import { PATIENCE_PER_WORK, VOTER_PATIENCE_MS } from '../../../../src/base/queueing.ts';
import { lock } from '../../../../src/client/recipes/index.ts';
import { kv } from '../../../../src/index.ts';
import { effort } from '../../../support/effort.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { seedsFrom } from '../harness/simulate.ts';
import { at, Calls, type CostlyNode, onCostlyNodes } from './costly-scene.ts';

const test = suite('sim nodes: unequal hosts');

const LOAD_MS = 15_000;
/**
 * The lag that is allowed at a voter that sets the pace. A read there waits up to twice as long: for the previous batch,
 * and then for its own (replica/requests/read-queue.ts).
 */
const LAG_MS = 2000;
const KEYS = seedsFrom(0, 12).map((number) => `key-${number}`);
const SHAPES = [
  { costMs: 15, callers: 24, shards: 2 },
  { costMs: 40, callers: 8, shards: 4 },
  { costMs: 5, callers: 100, shards: 1 },
  { costMs: 10, callers: 24, shards: 8 },
].slice(0, effort(1, 4));

function expectWithin(value: number, least: number, most: number, what: string): void {
  assert.ok(value >= least && value <= most, `${what} is ${value}, and should be between ${least} and ${most}`);
}

class Scene {
  readonly calls = new Calls();
  readonly operator;
  readonly world;
  readonly hosts;
  readonly shape;
  #isOver = false;

  constructor(operator: Operator, hosts: Host[], shape: (typeof SHAPES)[0]) {
    this.operator = operator;
    this.world = operator.around.world;
    this.hosts = hosts;
    this.shape = shape;
  }

  setSlowness(slowness: number[]): void {
    const { world, hosts } = this;
    world.costOf = (ms) => ms * (slowness[hosts.findIndex(({ id }) => id === world.current.process.host)] ?? 1);
  }

  /** Runs `during` while the callers at `host` saturate the machine. None of their calls may fail. */
  async saturate(host: Host, during: () => Promise<unknown>): Promise<void> {
    const { costMs, callers } = this.shape;
    const loop = async (node: CostlyNode): Promise<void> => {
      while (!this.#isOver) await this.calls.make((id) => node.propose(`key-${id % 1000}`, { ms: costMs }));
    };
    this.#isOver = false;
    const load = at(host, (node) => Promise.all(seedsFrom(0, callers).map(() => loop(node))));
    await during();
    this.#isOver = true;
    await load;
    assert.is(this.calls.with('ok').length, this.calls.sent);
  }

  /** Returns the share of the fastest host's capacity that the callers get during `step`, and their longest pause. */
  async measure(step: number | (() => Promise<unknown>)) {
    const began = this.world.now;
    await (typeof step === 'number' ? this.world.sleep(step) : step());
    const ms = this.world.now - began;
    const ends = this.calls.endings.map(({ atMs }) => atMs).filter((atMs) => atMs > began);
    const pauseMs = Math.max(...[...ends, began + ms].map((atMs, i) => atMs - (ends[i - 1] ?? began)));
    return { ms, pauseMs, rate: (ends.length * this.shape.costMs) / ms };
  }

  /** Returns how long calls to all shards take at `host`. */
  async probe(host: Host, call = (node: CostlyNode, key: string): Promise<unknown> => kv(node as never).put(key, 'x')) {
    return (await this.measure(() => at(host, (node) => Promise.all(KEYS.map((key) => call(node, key)))))).ms;
  }

  async title(host: Host): Promise<string> {
    return ((await at(host, (node) => node.assess?.())) as Overview).title;
  }

  async restart(host: Host, downMs: number) {
    await host.stop('close');
    await this.world.sleep(downMs);
    host.start();
    await this.operator.until('the node opens', () => host.node !== undefined);
    const warnings: string[] = [];
    host.node?.on('warning', (warning) => warnings.push(JSON.stringify(warning)));
    const measured = await this.measure(() => at(host, (node) => node.ready(120_000)));
    return { ...measured, hasGivenUp: () => warnings.some((text) => text.includes('is not catching up')) };
  }
}

type Script = (scene: Scene, hosts: Host[]) => Promise<void>;

function scenario(name: string, slowness: number[], script: Script, shardsMin = 1): void {
  for (const shape of SHAPES.filter(({ shards }) => shards >= shardsMin))
    test(`${name} (${shape.callers} callers, ${shape.shards} shards)`, () =>
      onCostlyNodes(
        async (operator, hosts) => {
          const scene = new Scene(operator, hosts, shape);
          // The first call to a shard also opens a session.
          for (const host of hosts) await scene.probe(host);
          scene.setSlowness(slowness);
          return script(scene, hosts);
        },
        { shards: shape.shards, workers: 1 },
      ));
}

scenario('equal hosts keep their whole capacity', [1, 1, 1], (scene, [leader]) =>
  scene.saturate(leader, async () => {
    expectWithin((await scene.measure(5000)).rate, 0.8, 1, 'the rate');
    assert.is(await scene.title(leader), 'Serving');
  }),
);

for (const [slowness, failoverMs] of [
  [[1, 1.5, 1.5], 2000],
  [[1, 4, 4], 6000],
  // The election and each later vote need the slow voter, which is busy with its backlog.
  [[1, 3, 1], 3500],
] as const)
  scenario(
    `a failover among ${slowness} does not grow with the load`,
    [...slowness],
    async (scene, [leader, , heir]) => {
      await scene.saturate(leader, async () => {
        expectWithin((await scene.measure(LOAD_MS)).rate * slowness[2], 0.75, 4, 'the rate');
      });
      leader.kill();
      expectWithin(await scene.probe(heir), 0, failoverMs, 'the failover');
    },
  );

for (const slowness of [1.2, 2])
  scenario(
    `a voter ${slowness} times slower serves its callers`,
    [1, 1, slowness],
    async (scene, [leader, other, slow]) => {
      const held = await at(slow, (node) => lock(node as never, 'held'));
      await scene.saturate(leader, async () => {
        await scene.world.sleep(LOAD_MS / 3);
        const reads = new Calls();
        const { rate } = await scene.measure(() =>
          at(slow, async (node) => {
            // The voter's lag varies by a second, which would distort the rate of a short period.
            await scene.world.sleep((2 * LOAD_MS) / 3);
            const made = [];
            for (; made.length < 200; await scene.world.sleep(20))
              made.push(reads.make((id) => node.read(`key-${id}`, { ms: 0.1 }, { timeout: 2 * LAG_MS })));
            await Promise.all(made);
          }),
        );
        expectWithin(reads.with('ok').length, reads.sent, reads.sent, 'the count of answered reads');
        expectWithin(rate * slowness, 0.85, 1.15, 'the rate');
        expectWithin(await scene.probe(slow), 0, LAG_MS, 'the lag');
        assert.is(await scene.title(other), `Serving, node ${slow.id} sets the pace`);
      });
      assert.not(held.signal.aborted);
    },
  );

scenario('a far slower voter delays the others once', [1, 1, 1], async (scene, [leader, other, slow]) => {
  const burst = async (ms: number) => {
    let rate = 0;
    await scene.saturate(leader, async () => ({ rate } = await scene.measure(ms)));
    return rate * ms;
  };
  const workMs = await burst(3000);
  scene.setSlowness([1, 1, 10]);
  // The leader's patience, and what the voter can earn during the burst (voter-pace.ts).
  const patienceMs = VOTER_PATIENCE_MS + 1.5 * scene.shape.costMs + (PATIENCE_PER_WORK * 3000) / 10;
  expectWithin(workMs - (await burst(3000)), -500, patienceMs, 'the first delay');
  assert.is(await scene.title(other), `Serving, node ${slow.id} is left behind`);
  await scene.operator.until('it has caught up', async () => (await scene.title(other)) === 'Serving', 60_000);
  expectWithin(workMs - (await burst(3000)), -500, 250, 'the second delay');
});

scenario('a paused voter stops nothing, and catches up', [1, 1, 1], (scene, [leader, , paused]) =>
  scene.saturate(leader, async () => {
    const usual = await scene.measure(2000);
    scene.world.pause(paused.process!);
    expectWithin((await scene.measure(3000)).rate / usual.rate, 0.85, 1.2, 'the rate');
    scene.world.resume(paused.process!);
    expectWithin((await scene.measure(10_000)).pauseMs, 0, 1000, 'the pause');
    expectWithin(await scene.probe(paused), 0, 1500, 'the lag');
  }),
);

scenario(
  'a returning voter causes no refusal below the capacity',
  [1, 1, 1],
  async ({ world, calls }, [leader, , paused]) => {
    world.pause(paused.process!);
    await at(leader, async (node) => {
      const made = [];
      for (; made.length < 640; await world.sleep(25)) {
        if (made.length === 240) world.resume(paused.process!);
        made.push(calls.make((id) => node.propose(`key-${id}`, { ms: 20 }, { timeout: 1500 })));
      }
      await Promise.all(made);
    });
    assert.is(calls.with('ok').length, calls.sent);
  },
);

for (const shards of [1, 4])
  test(`readers at a follower take no writes from the leader, and are answered beside them (${shards} shards)`, () =>
    onCostlyNodes(
      async (operator, hosts) => {
        const [[leader, , follower], { world }] = [hosts, operator.around];
        const scene = new Scene(operator, hosts, { costMs: 40, callers: 16, shards });
        for (const host of hosts) await scene.probe(host);
        const answers = KEYS.map(() => 0);
        let isOver = false;
        const read = async (node: CostlyNode, index: number): Promise<void> => {
          for (; !isOver; answers[index] += 1)
            await node.read(KEYS[index], { ms: 20 }, { consistency: 'stale', timeout: 60_000 });
        };
        const readers = at(follower, (node) => Promise.all(KEYS.map((_, index) => read(node, index))));
        await at(leader, async (node) => {
          const made = [];
          for (; made.length < 160; await world.sleep(50))
            made.push(scene.calls.make((id) => node.propose(`key-${id}`, { ms: 40 }, { timeout: 1000 })));
          await Promise.all(made);
        });
        assert.is(scene.calls.with('ok').length, scene.calls.sent);
        await scene.saturate(leader, async () => {
          await world.sleep(2000);
          answers.fill(0);
          expectWithin((await scene.measure(LOAD_MS)).rate, 0.8, 1, 'the rate');
          expectWithin(Math.min(...answers), 1, Infinity, 'the fewest answers to a reader');
        });
        isOver = true;
        await readers;
      },
      { shards, workers: 1 },
    ));

scenario('timers that outrun the followers do not stop cheap writes', [1, 2, 2], async (scene, [leader]) => {
  const timer = (id: number) => ({ ms: 0, afterMs: 500 + 25 * id, later: [{ id, ms: 20 }] });
  await at(leader, (node) => Promise.all(seedsFrom(0, 400).map((id) => node.propose(`key-${id}`, timer(id)))));
  await scene.world.sleep(7000);
  for (let i = 0; i < 5; i++) expectWithin(await scene.probe(leader), 0, 1000, 'the time of a write');
});

scenario('a lagging voter that is needed sets the pace', [1, 1, 4], (scene, [leader, other, slow]) =>
  scene.saturate(leader, async () => {
    await scene.world.sleep(8000);
    other.kill();
    await scene.world.sleep(1000);
    const { rate, pauseMs } = await scene.measure(LOAD_MS);
    expectWithin(4 * rate, 0.6, 1.05, 'the rate');
    expectWithin(pauseMs, 0, 2500, 'the pause');
    assert.match(await scene.title(leader), `node ${slow.id} sets the pace`);
  }),
);

scenario('each node of a rolling restart answers once ready', [1, 1, 1.5], async (scene, hosts) => {
  for (const host of hosts.toReversed())
    await scene.saturate(hosts[host === hosts[0] ? 1 : 0], async () => {
      const { rate, pauseMs, hasGivenUp, ms } = await scene.restart(host, 4000);
      expectWithin(ms, 0, 30_000, 'the catch-up');
      expectWithin(await scene.probe(host), 0, 3500, 'the time of opening a session and writing');
      expectWithin(rate, 1 / 3, 1, 'the rate');
      // A voter may hold the leader for HOLD_MS_MAX, and the slot that follows has the commands of all callers.
      expectWithin(pauseMs, 0, 2500, 'the pause');
      assert.not(hasGivenUp());
    });
});

const givesUp =
  (downMs: number, waitMs: number): Script =>
  (scene, [leader, , slow]) =>
    scene.saturate(leader, async () => {
      const { rate, hasGivenUp, ms } = await scene.restart(slow, downMs);
      expectWithin(rate, 0.8, 1.05, 'the rate');
      expectWithin(ms, 0, waitMs, 'the wait');
      await scene.operator.until('the node warns', hasGivenUp, 1000);
    });

scenario('a node that cannot catch up becomes ready with a warning', [1, 1, 5], givesUp(2000, 35_000));
// With fewer shards, one of them can fall 768 slots behind, so that the node does not vote and stays unready.
scenario('the first rounds of many shards do not delay that', [1, 1, 3], givesUp(10_000, 60_000), 8);

test.run();
