/** At every node, each index equals a scan of the store, after events that meet writes, builds and paused slots. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Node } from '../../../../src/handles/node.ts';
import { type Index, json, kv } from '../../../../src/index.ts';
import { loadHostedMachine } from '../../../../src/machine/hosting/load.ts';
import type { Host } from '../harness/host.ts';
import { idsOf, type Operator } from '../harness/operator.ts';
import { shardAt } from '../harness/scene.ts';
import { onCostlyNodes } from '../load/costly-scene.ts';
import type { Lines } from '../machines/indexed-machine.ts';

const test = suite('sim nodes: indexes');
const [FIRST, SECOND] = [1, 2].map(
  (version) => new URL(`../machines/indexed-machine.js?version=${version}`, import.meta.url).href,
);
await loadHostedMachine(SECOND);

const PATIENT = { timeout: 60_000 };
/** The lines of this order have a price of their own, and only the migration changes them. */
const FIXED = { count: 400, price: 5000 };

type Shop = { index(name: string): Index; propose(key: string, lines: Lines, options: object): Promise<unknown> };
const at = <Result>(host: Host, run: (node: Shop & Node) => Promise<Result>): Promise<Result> =>
  host.execute(() => run(host.node as never));
const shardsOf = ({ node }: Host) => node?.status().shards ?? [];

class Scene {
  /** How often a slot has paused. */
  pauses = 0;
  readonly #operator: Operator;
  readonly #hosts: Host[];
  #turn = 0;

  constructor(operator: Operator, hosts: Host[]) {
    this.#operator = operator;
    this.#hosts = hosts;
    operator.around.world.onPause = () => void this.pauses++;
  }

  /** Writes, deletes and expiries. Their outcome does not matter, because the store is the reference. */
  write(host: Host): Promise<unknown> {
    const send = (node: Shop): Promise<unknown> => {
      const n = ++this.#turn;
      const lines = { count: 1 + ((n * 13) % 29), price: (n * 7) % 5 && n % 100, ...(n % 6 === 0 && { ttlMs: 300 }) };
      return node.propose(`order:${(n * 11) % 23}`, lines, PATIENT);
    };
    return at(host, (node) => Promise.allSettled(Array.from({ length: 20 }, () => send(node))));
  }

  /** Starts writes, and returns within one of their slots. */
  async pause(host: Host): Promise<void> {
    const { pauses } = this;
    this.write(host).catch(() => {});
    await this.#operator.until('a slot pauses', () => this.pauses > pauses + 6);
  }

  /** A query that arrives during a build must wait for all of it. */
  async expectWholeAnswer(host: Host): Promise<void> {
    await this.#operator.until('a build is under way', () => shardsOf(host).some(({ indexes }) => indexes?.isAwaited));
    assert.is(await at(host, (node) => node.index('lines').count([], { from: FIXED.price, ...PATIENT })), FIXED.count);
  }

  async compare(): Promise<void> {
    await this.#operator.ready();
    for (const host of this.#hosts) {
      await at(host, (node) => compare(node, 'lines', '{order:'));
      await at(host, (node) => compare(node, 'customers', '{customer:'));
    }
  }
}

/** Messages and expiries may still change the store, so the index is read between two equal scans. */
async function compare(node: Shop & Node, name: string, prefix: string): Promise<void> {
  const scan = () => kv<number>(node, { codec: json, machineValues: true }).list(prefix, PATIENT).toArray();
  const before = await scan();
  const listed = await node.index(name).list([], PATIENT).toArray();
  const count = await node.index(name).count([], PATIENT);
  if (JSON.stringify(await scan()) !== JSON.stringify(before)) return compare(node, name, prefix);
  const wanted = before.sort((one, other) => one.value - other.value).map(({ key, value }) => `${key} ${value}`);
  assert.equal(
    listed.map(({ key, name, value }) => `{${key}}${name} ${value}`),
    wanted,
  );
  assert.ok(count === wanted.length && count > 0, `${name} counts ${count} of ${wanted.length}`);
}

function scripted(title: string, script: (operator: Operator, scene: Scene, hosts: Host[]) => Promise<void>): void {
  const play = async (operator: Operator, hosts: Host[]): Promise<void> => {
    const scene = new Scene(operator, hosts);
    await at(hosts[0], (node) => node.propose('order:fixed', FIXED, PATIENT));
    await scene.write(hosts[1]);
    await script(operator, scene, hosts);
    await scene.compare();
    await scene.write(hosts[2]);
    await scene.compare();
  };
  test(title, () => onCostlyNodes(play, { machine: FIRST, shards: 2, snapshotsKept: 1 }));
}

scripted(
  'a power cut within a slot, a crash within the build, and a crash of a worker',
  async (operator, scene, hosts) => {
    await scene.pause(hosts[0]);
    for (const host of hosts) host.kill(true);
    for (const host of hosts) host.start();
    await operator.until('a build is partly done', () =>
      shardsOf(hosts[0]).some(({ indexes }) => Number(indexes?.progress) % 1 > 0),
    );
    hosts[0].kill();
    await operator.ready(hosts.slice(1));
    hosts[0].start();
    await Promise.all([scene.write(hosts[1]), scene.expectWholeAnswer(hosts[0])]);
    await scene.pause(hosts[0]);
    hosts[2].crashWorker();
    await scene.expectWholeAnswer(hosts[2]);
  },
);

scripted(
  'a snapshot from a peer replaces the state of a running node',
  async (operator, scene, [leader, other, late]) => {
    await scene.pause(leader);
    operator.network.isolated.add(late.id);
    for (let round = 0; round < 3; round++) {
      await operator.around.world.sleep(6000);
      await scene.write(leader);
      for (const host of [leader, other])
        for (const shard of [0, 1]) await at(host, async (node) => node.snapshot(shard));
    }
    operator.network.isolated.delete(late.id);
    await scene.expectWholeAnswer(late);
    await operator.until('a snapshot is installed', () => shardAt(late).snapshot.installed > 0);
  },
);

scripted('a mass expiry shows at one moment', async (operator, _scene, hosts) => {
  operator.around.world.costOf = (ms) => ms / 10;
  await at(hosts[0], (node) => node.propose('order:mass', { count: 5000, price: 9000, ttlMs: 1500 }, PATIENT));
  const counts = new Set<number>();
  while (!counts.has(0))
    counts.add(await at(hosts[1], (node) => node.index('lines').count([], { from: 9000, ...PATIENT })));
  assert.equal([...counts], [5000, 0]);
});

async function restartEach(operator: Operator, scene: Scene, hosts: Host[], change: Partial<Host>): Promise<void> {
  for (const [i, host] of hosts.entries()) {
    await operator.ready();
    await host.stop('close');
    await scene.pause(hosts[(i + 1) % hosts.length]);
    Object.assign(host, change).start();
  }
}

scripted('a migration changes every entry', async (operator, scene, hosts) => {
  await restartEach(operator, scene, hosts, { machine: SECOND });
  await operator.until('version 2 is active', () =>
    hosts.every(({ node }) => node?.status().machine?.activeVersion === 2),
  );
  assert.is(
    await at(hosts[0], (node) => node.index('lines').count([], { to: 1 - FIXED.price, ...PATIENT })),
    FIXED.count,
  );
});

scripted('a cursor and a count outlast a rolling resharding', async (operator, scene, hosts) => {
  const page = (after?: string) =>
    at(hosts[0], (node) =>
      node
        .index('lines')
        .list([], { from: FIXED.price, limit: 2, after, ...PATIENT })
        .toArray(),
    );
  const [first, second] = await page();
  await restartEach(operator, scene, hosts, { commandLine: { members: idsOf(hosts), shards: 3, reshard: 'rolling' } });
  await operator.until('all have three shards', async () => {
    assert.is(
      await at(hosts[0], (node) => node.index('lines').count([], { from: FIXED.price, ...PATIENT })),
      FIXED.count,
    );
    return hosts.every((host) => shardsOf(host).length === 3 && host.node?.status().reshard === undefined);
  });
  assert.equal((await page(first.cursor))[0], second);
});

test.run();
