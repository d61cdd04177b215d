/** The time in which no slot is chosen counts as downtime, once, and whatever the clocks say. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Node } from '../../../../src/handles/node.ts';
import { kv } from '../../../../src/store/open.ts';
import { effort } from '../../../support/effort.ts';
import { holdUp, onStep } from '../episodes/reshard-episode.ts';
import { expectToPass } from '../harness/expect.ts';
import { FullDisks } from '../harness/full-disks.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { launch, leaderFirst, shardAt, startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';
import type { Process } from '../system/world.ts';

const HOUR_MS = 3_600_000;
const TTL_MS = 600_000;
const STALL_MS = 20_000;
/** What three changes of leader may add. */
const LATE_MS = 7000;

const test = suite('sim nodes: stalls');
test.after.each(FullDisks.prototype[Symbol.dispose]);

class Scene {
  readonly operator: Operator;
  readonly #stepMs: number;
  readonly #full: FullDisks;
  readonly #endsMs = new Map<string, [earliest: number, latest: number]>();

  constructor(operator: Operator, stepMs: number) {
    this.operator = operator;
    this.#stepMs = stepMs;
    this.#full = new FullDisks(operator.around.world);
  }

  fill(...hosts: Host[]): void {
    for (const { process } of hosts) this.#full.add(process);
  }

  free(...hosts: Host[]): void {
    for (const { process } of hosts) this.#full.delete(process);
  }

  /** Makes each later leader's clock ahead of the logged calendar, in the runs that have wrong clocks. */
  stepClocks(): void {
    this.operator.around.world.wallStepMs += this.#stepMs;
  }

  /** Lets time pass. A `writer` meanwhile sends two commands a second. */
  async wait(ms = STALL_MS, writer?: Host): Promise<void> {
    for (let leftMs = ms; leftMs > 0; leftMs -= 500) {
      void writer?.execute(() => kv(writer.node as Node).put('other', '', { timeout: 400 })).catch(() => {});
      await this.operator.around.world.sleep(500);
    }
    this.stepClocks();
  }

  async restart(host: Host, how: 'close' | 'kill'): Promise<void> {
    await host.stop(how);
    await launch(this.operator, host);
  }

  async put(host: Host, key: string): Promise<void> {
    const { world } = this.operator.around;
    const sentMs = world.now;
    await host.execute(() => kv(host.node as Node).put(key, '', { ttlMs: TTL_MS }));
    this.#endsMs.set(key, [sentMs + TTL_MS, world.now + TTL_MS]);
  }

  async check(host: Host): Promise<void> {
    const { world } = this.operator.around;
    await world.sleep(3000);
    await host.execute(() => kv(host.node as Node).put('other', ''));
    for (const [key, [earliest, latest]] of this.#endsMs) {
      const endMs = ((await host.execute(() => kv(host.node as Node).ttl(key))) ?? 0) + world.now;
      assert.ok(endMs >= earliest, `${key} ends ${earliest - endMs} ms early`);
      assert.ok(endMs < latest + LATE_MS, `${key} ends ${endMs - latest} ms late`);
    }
  }
}

const leads = (host: Host): boolean => host.node !== undefined && shardAt(host).role === 'leader';

async function elect(operator: Operator, hosts: Host[]): Promise<Host[]> {
  await operator.until('a node leads', () => hosts.some(leads));
  return leaderFirst(hosts);
}

const restartInTurn =
  (order: number[], how: 'close' | 'kill', apartMs: number) => async (scene: Scene, hosts: Host[]) => {
    scene.fill(...hosts);
    await scene.wait(STALL_MS, hosts[0]);
    for (const index of order) {
      await scene.restart(hosts[index], how);
      await scene.wait(apartMs);
    }
  };

async function reshard({ operator }: Scene, hosts: Host[]): Promise<void> {
  for (const host of hosts) {
    host.commandLine = { ...host.commandLine, shards: 2, reshard: 'rolling' };
    if (host === hosts[2]) operator.onResharding();
    await host.stop('close');
    await launch(operator, host);
    if (host !== hosts[2]) await operator.ready();
  }
}

async function awaitShards({ operator }: Scene, hosts: Host[]): Promise<void> {
  await operator.until('the nodes have resharded', () => hosts.every(({ node }) => node?.status().shards.length === 2));
  operator.around.settings.shards = 2;
}

/** The first host leads. The last one serves afterwards. */
const STALLS: Record<string, (scene: Scene, hosts: Host[]) => Promise<void>> = {
  async 'full disks that are freed'(scene, hosts) {
    scene.fill(...hosts);
    await scene.wait();
    scene.free(...hosts);
  },
  async 'full followers, whose leader is then killed'(scene, [leader, ...followers]) {
    scene.fill(...followers);
    await scene.wait(STALL_MS, leader);
    await leader.stop('kill');
    scene.free(...followers);
  },
  async 'full followers, and a leader that restarts with the slots that it has proposed'(scene, [leader, one, other]) {
    scene.fill(one, other);
    await scene.wait(STALL_MS, leader);
    await scene.restart(leader, 'kill');
    await one.stop('kill');
    await scene.wait(5000);
    scene.free(other);
  },
  'full disks, and restarts that begin with the leader': restartInTurn([0, 1, 2], 'close', 3000),
  'full disks, and restarts that end with the leader': restartInTurn([2, 1, 0], 'close', 3000),
  'full disks, and kills in quick succession': restartInTurn([1, 2, 0], 'kill', 500),
  async 'an opening that waits to be chosen'(scene, [leader, ...others]) {
    scene.fill(others[0]);
    await leader.stop('kill');
    await scene.wait();
    scene.free(others[0]);
  },
  async 'an opening after an outage, which only its successor gets chosen'(scene, [leader, ...others]) {
    scene.fill(...others);
    await leader.stop('kill');
    await scene.wait();
    const [next, last] = await elect(scene.operator, others);
    scene.free(next);
    await scene.wait();
    await scene.restart(next, 'kill');
    await scene.wait(5000);
    scene.free(last);
  },
  async 'two stalls, and a key from between them'(scene, hosts) {
    for (const key of ['second', 'third']) {
      const [leader, ...followers] = await elect(scene.operator, hosts);
      scene.fill(...followers);
      await scene.wait();
      await leader.stop('kill');
      scene.free(...followers);
      await scene.operator.around.world.sleep(1500);
      await scene.put(followers[0], key);
      await launch(scene.operator, leader);
      await scene.operator.ready();
    }
  },
  async 'flushes of three seconds, and a change of leader'(scene, hosts) {
    for (const { process } of hosts) Object.assign(process as Process, { flushMs: 3000 });
    await scene.wait(STALL_MS, hosts[0]);
    await hosts[0].stop('kill');
    for (const { process } of hosts.slice(1)) Object.assign(process as Process, { flushMs: 1 });
  },
  async 'the pause of a resharding, in which a member crashes'(scene, hosts) {
    let isDown = false;
    await reshard(scene, hosts);
    onStep(hosts[1], 'prepare', () => {
      hosts[1].kill();
      isDown = true;
    });
    await scene.operator.until('a member has crashed', () => isDown);
    await scene.wait();
    await launch(scene.operator, hosts[1]);
    await awaitShards(scene, hosts);
  },
  async 'the pause of a resharding whose last slots one member sees late'(scene, hosts) {
    await reshard(scene, hosts);
    onStep(hosts[1], 'recover', () => holdUp(scene.operator, hosts[1], 'stuck application', STALL_MS - 2000));
    await awaitShards(scene, hosts);
  },
  async 'the pause of a resharding that a slow member holds up'(scene, hosts) {
    await reshard(scene, hosts);
    onStep(hosts[1], 'switch', () => {
      for (const host of hosts) holdUp(scene.operator, host, 'stuck application', STALL_MS);
      scene.stepClocks();
    });
    await awaitShards(scene, hosts);
  },
};

for (const [name, stall] of Object.entries(STALLS))
  for (const [clocks, stepMs] of Object.entries({ 'right clocks': 0, 'clocks that step ahead': HOUR_MS }))
    test(`a key ends on time after ${name}, with ${clocks}`, async () => {
      const script = async (operator: Operator): Promise<void> => {
        const scene = new Scene(operator, stepMs);
        const hosts = leaderFirst(await startVoters(operator, 3));
        await scene.put(hosts[0], 'first');
        await operator.around.world.sleep(3000);
        await stall(scene, hosts);
        await scene.check(hosts[2]);
      };
      await expectToPass(seedsFrom(1, effort(1, 10)), script, { shards: 1 });
    });

test.run();
