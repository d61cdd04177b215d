/** Random pages and writes, and the events during which no page may miss a write. */
import { isDeepStrictEqual } from 'node:util';
import type { Prng } from '../../../../src/base/prng.ts';
import type { Operator } from '../harness/operator.ts';
import { leaderFirst, shardAt } from '../harness/scene.ts';
import type { Line, Step, Write } from '../machines/live-machine.ts';
import type { Balancer, Pages, Shop } from './live-pages.ts';
import { probe } from './live-probe.ts';

export const liveMachine = (query: string): string =>
  new URL(`../machines/live-machine.js?${query}`, import.meta.url).href;
export const mine = (user: string): Step[] => [{ index: 'byUser', parts: [user], options: { limit: 20 } }];

const USERS = ['a', 'ab', 'b', 'é}', ''];
const ORDERS = 10;
const NUMBERS = 8;

function randomStep(prng: Prng): Step {
  if (prng.chance(0.05)) return { note: `order:${prng.range(0, ORDERS)}` };
  const index = prng.pick(['byUser', 'byN'] as const);
  const parts = index === 'byUser' ? [prng.pick(USERS)] : [];
  const bounds = { ...(prng.chance(0.3) && { from: prng.range(0, NUMBERS) }), to: prng.range(0, 2 * NUMBERS) };
  if (prng.chance(0.25)) return { index, parts, options: bounds, isCount: true };
  const page = { limit: prng.pick([1, 1, 2, 3, 9]), offset: prng.pick([0, 0, 1, 3]), reverse: prng.chance(0.5) };
  return { index, parts, options: { ...bounds, ...page }, joins: prng.chance(0.3) };
}

function randomWrite(prng: Prng): [string, Write] {
  const id = prng.range(0, ORDERS);
  const [key, name, text] = [`order:${id}`, `line/${prng.range(0, 2)}`, prng.range(0, 1000)];
  if (prng.chance(0.15)) return [key, { name: 'note', value: text }];
  if (prng.chance(0.15)) return [key, { name }];
  // A value often keeps its place, and changes only its text.
  const place = prng.chance(0.5)
    ? { user: USERS[id % USERS.length], n: id % NUMBERS }
    : { user: prng.pick(USERS), n: prng.range(0, NUMBERS), isHidden: prng.chance(0.15) };
  return [key, { name, value: { ...place, text } }];
}

export class LiveScene {
  readonly operator: Operator;
  readonly pages: Pages;
  /** A client that is linked to one node at a time, and one whose HTTP requests each reach any node. */
  readonly clients: { linked: Shop; balanced: Shop };
  readonly balancer: Balancer;

  constructor(pages: Pages, clients: LiveScene['clients'], balancer: Balancer) {
    this.balancer = balancer;
    this.operator = pages.operator;
    this.pages = pages;
    this.clients = clients;
  }

  async begin(pagesPerPlace: number): Promise<void> {
    const { operator, pages } = this;
    await this.write(3 * ORDERS);
    for (const place of [...operator.voters, ...Object.values(this.clients)])
      for (let i = 0; i < pagesPerPlace; i++) pages.open(place, [randomStep(operator.prng)]);
    await pages.expectCurrent();
  }

  write(count: number): Promise<unknown> {
    return Promise.all(Array.from({ length: count }, () => this.pages.write(...randomWrite(this.operator.prng))));
  }

  /** In each round a page is replaced, some loops are busy, and a few writes are made. */
  async rounds(count: number): Promise<void> {
    const { pages } = this;
    const { prng } = this.operator;
    for (let round = 0; round < count; round++) {
      const [closed, twin] = [prng.pick(pages.all), prng.pick(pages.all)];
      await pages.close(closed);
      if (prng.chance(0.3)) pages.open(twin.place, twin.steps);
      else pages.open(closed.place, [randomStep(prng), randomStep(prng)].slice(prng.range(0, 2)));
      for (const page of pages.all) page.busyMs = prng.chance(0.1) ? prng.range(1, 60) : 0;
      await this.write(prng.pick([1, 1, 2, 5]));
      await pages.expectCurrent();
    }
  }

  /** Restarts one node after the other with other code. */
  async deploy(machine: string, between: () => Promise<unknown>): Promise<void> {
    const { operator } = this;
    for (const host of operator.shuffled(operator.voters)) {
      await operator.stop([host]);
      host.machine = machine;
      await operator.ready();
      await between();
    }
  }
}

export type LiveEpisode = (scene: LiveScene) => Promise<void>;

const expiry: LiveEpisode = async ({ operator, pages }) => {
  for (const [n, user] of USERS.entries())
    await pages.write(`order:${n}`, { name: 'line/brief', value: { user, n }, ttlMs: 1500 });
  await pages.expectCurrent();
  await operator.around.world.sleep(2000);
};

const failover: LiveEpisode = async (scene) => {
  const { operator } = scene;
  const [leader] = leaderFirst(operator.voters);
  await Promise.all([scene.write(3), operator.idle(10).then(() => leader.stop('power cut'))]);
  await scene.write(1);
  await scene.pages.expectCurrent(scene.pages.all.filter(({ place }) => place !== leader));
};

/** The node builds its indexes again, while its subscriptions stay open. */
const workerCrash: LiveEpisode = async (scene) => {
  const host = scene.operator.prng.pick(scene.operator.voters);
  await host.execute(() => host.crashWorker());
  await scene.write(3);
};

/** A node is cut off and keeps its subscriptions. No write follows, so only a snapshot brings them the changes. */
const receivedSnapshot: LiveEpisode = async (scene) => {
  const { operator } = scene;
  const { world } = operator.around;
  const attempt = async (): Promise<boolean> => {
    const [absent, ...others] = operator.shuffled(operator.voters);
    const { installed } = shardAt(absent).snapshot;
    operator.network.isolated.add(absent.id);
    await scene.write(1);
    const missed = Math.max(...others.map((host) => shardAt(host).commitWatermark));
    await scene.write(ORDERS);
    await operator.until('the others have later snapshots', async () => {
      for (const host of others) await host.execute(() => host.node?.snapshot(0));
      return others.every((host) => shardAt(host).snapshot.watermark > missed);
    });
    // They keep their logs for a member that they have heard from recently.
    await world.sleep(2000);
    operator.network.isolated.clear();
    await operator.until('the node has caught up', () => shardAt(absent).appliedWatermark > missed);
    // The status counts a snapshot a little after its slots.
    await world.sleep(200);
    if (shardAt(absent).snapshot.installed > installed) return true;
    await world.sleep(5000);
    return false;
  };
  await operator.until('a snapshot is installed', attempt, 120_000);
};

/** All nodes drop their indexes, as for a lack of memory, and build them again. */
const droppedIndex: LiveEpisode = async (scene) => {
  const { pages, operator } = scene;
  const suspend = (isSuspended: boolean): void => {
    for (const indexes of probe.indexes.flat())
      for (const i of indexes.all.keys()) indexes.setSuspended(i, isSuspended);
  };
  pages.mayLackIndex = true;
  suspend(true);
  if (operator.prng.chance(0.5)) await scene.write(3);
  await operator.idle(300);
  suspend(false);
  await scene.write(5);
  await pages.expectCurrent();
  pages.mayLackIndex = false;
};

/** No write precedes the migration, so the clients' pages still have ranges in which version 2 has no entries. */
const migration: LiveEpisode = async (scene) => {
  const { operator, pages } = scene;
  await scene.deploy(liveMachine('version=2'), () => pages.expectCurrent());
  await operator.until('version 2 is active', () =>
    operator.voters.every(({ node }) => node?.status().machine?.activeVersion === 2),
  );
};

/**
 * One command changes more entries than a page of changes holds, but fewer keys, and only the last entry concerns a
 * subscription. The query for the second page reaches another node, which knows only the keys.
 */
const largeCommand: LiveEpisode = async ({ operator, pages, clients, balancer }) => {
  const [first, second] = operator.shuffled(operator.voters);
  const write = (n: number) => {
    const [bulk, value] = ['k'.repeat(900), 'last'].map((user): Line => ({ user, n, isHidden: true }));
    return pages.write('order:bulk', { name: 'line/z', value, count: 100, bulk });
  };
  await write(0);
  balancer.choose = () => first;
  // So many ranges make the client ask for all that lies between them.
  const page = pages.open(clients.balanced, [
    ...Array.from({ length: 70 }, (_, i) => mine(`a${i}`)[0]),
    ...mine('last'),
  ]);
  await pages.expectCurrent();
  balancer.largestBytes = 0;
  balancer.choose = (largestBytes) => (largestBytes < 100_000 ? first : second);
  await write(1);
  await pages.expectCurrent();
  balancer.choose = undefined;
  await pages.close(page);
};

/** A long answer is still on its way to one page when a write is acknowledged and an equal page opens. */
const lateTwin: LiveEpisode = async ({ operator, pages, clients }) => {
  const { world } = operator.around;
  const steps: Step[] = [{ note: 'order:twin' }, { padding: 40_000 }];
  const { runs } = probe;
  // The balancer runs on the clients' host, so its sockets are slow too.
  operator.network.slowTo.set(world.current.process.host, 40);
  const first = pages.open(clients.balanced, steps);
  await operator.until('the query has run', () => probe.runs > runs);
  const value = operator.prng.range(0, 1e6);
  await pages.write('order:twin', { name: 'note', value });
  await using twin = clients.balanced.subscribe('page:1', steps);
  const answer = (await twin.next()).value as unknown[];
  if (!isDeepStrictEqual(answer[0], value)) world.fail('a first answer lacks an acknowledged write');
  operator.network.slowTo.clear();
  await pages.close(first);
};

export const LIVE_EPISODES: Readonly<Record<string, LiveEpisode>> = {
  ...{ expiry, failover, workerCrash, receivedSnapshot, droppedIndex },
  ...{ migration, largeCommand, lateTwin },
};
