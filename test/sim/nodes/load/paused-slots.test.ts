/** Events that meet a slot of which only a part is applied. No reader may see that part, and no command is lost or repeated. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { restore } from '../../../../src/backup/restore.ts';
import type { NodeOptions } from '../../../../src/config/index.ts';
import { loadHostedMachine } from '../../../../src/machine/hosting/load.ts';
import type { GroupRunner } from '../../../../src/replica/worker/group-runner.ts';
import { DIRECTORY, type Host } from '../harness/host.ts';
import { idsOf, type Operator } from '../harness/operator.ts';
import { KEY, shardAt } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';
import { MIGRATED } from '../machines/costly-machine.ts';
import type { Process } from '../system/world.ts';
import { at, Calls, costly, onCostlyNodes } from './costly-scene.ts';

const test = suite('sim nodes: paused slots');

/** The commands of the slot, which takes four seconds. */
const COMMANDS = 80;
const COST_MS = 50;
/** A node that is this much slower is still within the slot when its peers stop keeping their logs for it. */
const SLOWNESS = 7;
const WHOLE = seedsFrom(1, COMMANDS);

class Scene {
  readonly calls = new Calls();
  /** The hosts that hold the data in the end, and what it must be. */
  hosts: Host[];
  expected = WHOLE;
  readonly #operator: Operator;
  readonly #runners = new Map<Process | undefined, GroupRunner>();

  constructor(operator: Operator, hosts: Host[]) {
    const { world } = operator.around;
    this.#operator = operator;
    this.hosts = hosts;
    world.onPause = (runner) => this.#runners.set(world.current.process, runner);
  }

  runnerAt({ process }: Host): GroupRunner {
    return this.#runners.get(process) as GroupRunner;
  }

  isPaused(host: Host): boolean {
    return this.runnerAt(host)?.driver.applier.phase === 'paused';
  }

  send(host: Host, count: number): Promise<void> {
    return at(host, (node) => {
      for (let left = count; left > 0; left--) void this.calls.make((id) => node.propose(KEY, { id, ms: COST_MS }));
    });
  }

  /** Sends the slot's commands through `host`, and waits until every running host has applied some of them. */
  async pause(host: Host): Promise<void> {
    // The first call opens the session.
    await at(host, (node) => node.propose(KEY, { ms: 0 }));
    await this.send(host, COMMANDS);
    await this.#operator.until('the slot is paused', () => this.hosts.every((one) => !one.node || this.isPaused(one)));
    for (const one of this.hosts) if (one.node !== undefined) this.#peek(one);
  }

  /** A stale read waits for nothing but the end of the slot. */
  #peek(host: Host): void {
    const check = (ids: number[]): void => {
      if (!WHOLE.every((id) => ids.includes(id))) this.#operator.around.world.fail(`node ${host.id} shows ${ids}`);
    };
    at(host, (node) => node.read(KEY, { ms: 0 }, { consistency: 'stale' })).then(check, () => {});
  }

  async check(): Promise<void> {
    for (const host of this.hosts) if (host.process === undefined) host.start();
    await this.#operator.ready(this.hosts);
    for (const host of this.hosts)
      assert.equal(await at(host, (node) => node.read(KEY, { ms: 0 }, { timeout: 30_000 })), this.expected);
    this.calls.expectApplied(this.expected);
  }

  async expectReplies(): Promise<void> {
    await this.#operator.until('all commands have ended', () => this.calls.endings.length === this.calls.sent);
    assert.is(this.calls.with('ok').length, this.calls.sent);
  }
}

type Crossing = (operator: Operator, scene: Scene, hosts: Host[], nextVersion: string) => Promise<void>;

function crossing(title: string, script: Crossing, settings?: NodeOptions): void {
  for (const kind of ['store', 'plain'] as const)
    test(`${title} (${kind})`, async () => {
      await loadHostedMachine(costly(kind, 2));
      const play = async (operator: Operator, hosts: Host[]): Promise<void> => {
        const scene = new Scene(operator, hosts);
        await script(operator, scene, hosts, costly(kind, 2));
        await scene.check();
      };
      await onCostlyNodes(play, { machine: costly(kind), ...settings });
    });
}

crossing('a paused slot is applied once after a power cut of all nodes', async (_operator, scene, hosts) => {
  await scene.pause(hosts[0]);
  for (const host of hosts) host.kill(true);
});

crossing(
  'a follower takes over within a paused slot, and then answers its commands',
  async (operator, scene, hosts) => {
    const [leader, ...followers] = hosts;
    await scene.pause(followers[0]);
    leader.kill();
    await operator.until('a follower leads', () => followers.some((host) => shardAt(host).role === 'leader'));
    assert.ok(followers.every((host) => scene.isPaused(host)));
    await scene.expectReplies();
  },
);

crossing('a snapshot that is requested within a paused slot holds the whole slot', async (operator, scene, hosts) => {
  await scene.pause(hosts[0]);
  const slot = scene.runnerAt(hosts[0]).driver.appliedWatermark;
  for (const host of hosts) await at(host, (node) => node.snapshot(0));
  assert.ok(hosts.every((host) => scene.isPaused(host)));
  await operator.until('all have a snapshot of the slot', () =>
    hosts.every((host) => scene.runnerAt(host).driver.replica.state.snapshotWatermark > slot),
  );
  await scene.expectReplies();
  for (const host of hosts) host.kill(true);
});

crossing(
  "a peer's snapshot replaces a paused slot",
  async (operator, scene, [leader, other, slow]) => {
    const { network, around } = operator;
    around.world.costOf = (ms) => (around.world.current.process === slow.process ? SLOWNESS : 0.25) * ms;
    await scene.pause(slow);
    const { driver, snapshots } = scene.runnerAt(slow);
    network.isolated.add(slow.id);
    for (let round = 0; round < 3; round++) await at(leader, (node) => node.propose(KEY, { ms: 0 }));
    const missed = shardAt(leader).commitWatermark;
    await operator.until('the others have truncated their logs', async () => {
      await at(leader, (node) => node.propose(KEY, { ms: 0 }));
      for (const host of [leader, other]) await at(host, (node) => node.snapshot(0));
      return [leader, other].every((host) => scene.runnerAt(host).driver.replica.state.truncationPoint >= missed);
    });
    // A node whose every iteration is long forgives the silence of its links, so its peers must be the ones to close them.
    await operator.until('the others have closed their links', () =>
      [leader, other].every(({ node }) => node?.status().links.some(({ state }) => state !== 'up')),
    );
    network.isolated.delete(slow.id);
    await operator.until('the snapshot is installed', () => snapshots?.receiver.installed === 1);
    assert.ok(
      Number(driver.applier.slice?.usedMs[0]) < SLOWNESS * COST_MS * COMMANDS,
      'the slot was complete before the snapshot arrived',
    );
    await scene.expectReplies();
  },
  { snapshotsKept: 1 },
);

crossing('a version switch waits for a paused slot', async (operator, scene, [leader, other, last], nextVersion) => {
  for (const host of [leader, other]) {
    await host.stop('close');
    host.machine = nextVersion;
    host.start();
    await operator.ready();
  }
  await last.stop('close');
  await scene.pause(other);
  last.machine = nextVersion;
  last.start();
  await operator.until('the switch is due', () => [leader, other].some((host) => scene.runnerAt(host).isSwitchDue));
  assert.ok(scene.isPaused(leader) && scene.isPaused(other));
  await scene.expectReplies();
  await operator.until('version 2 is active', () =>
    scene.hosts.every(({ node }) => node?.status().machine?.activeVersion === 2),
  );
  scene.expected = [...WHOLE, MIGRATED];
});

crossing('a backup that begins within a paused slot holds the whole slot', async (operator, scene, hosts) => {
  await scene.pause(hosts[0]);
  assert.ok(await hosts[1].backUp());
  for (const member of hosts) member.kill();
  const host = Object.assign(operator.newHost({ members: [] }), { hasClient: false, backup: hosts[1].backup });
  await host.tool(() => restore(host.paths.backup, DIRECTORY));
  operator.found([host], false);
  scene.hosts = [host];
});

crossing('a rolling resharding that begins within a paused slot keeps it whole', async (operator, scene, hosts) => {
  const restart = async (host: Host): Promise<void> => {
    await host.stop('close');
    host.commandLine = { members: idsOf(hosts), shards: 2, reshard: 'rolling' };
    host.start();
  };
  for (const host of hosts.slice(0, 2)) {
    await restart(host);
    await operator.ready();
  }
  await hosts[2].stop('close');
  await scene.pause(hosts[1]);
  await restart(hosts[2]);
  // The nodes get ready during that slot, and pause their calls during a later one.
  let hasMet = false;
  await operator.until('all have two shards', async () => {
    if (scene.calls.sent - scene.calls.endings.length < 8) await scene.send(hosts[1], 8);
    hasMet ||= hosts.some((host) => host.node?.status().reshard?.isPaused === true && scene.isPaused(host));
    return hosts.every(({ node }) => node?.status().shards.length === 2 && node.status().reshard === undefined);
  });
  assert.ok(hasMet, 'no slot was paused when the calls paused');
  await scene.expectReplies();
  scene.expected = seedsFrom(1, scene.calls.sent);
});

test.run();
