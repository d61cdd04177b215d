/** Nodes beyond their capacity, in virtual time: they keep their leaders and locks, answer what they can, and refuse the rest. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Overview } from '../../../../src/api/status/overview.ts';
import { lock, queue } from '../../../../src/client/recipes/index.ts';
import { kv } from '../../../../src/index.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { shardAt } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';
import type { Job } from '../machines/costly-machine.ts';
import type { Process } from '../system/world.ts';
import { at, Calls, type CostlyNode, onCostlyNodes } from './costly-scene.ts';

const test = suite('sim nodes: overload');

const COST_MS = 5;
/** The calls per second that one worker can run. */
const CAPACITY = 1000 / COST_MS;
const LOAD_MS = 6000;
const LOCK_TTL_MS = 4000;
const SHORT_TTL_MS = 1500;
const BYSTANDER_MS_MAX = 2000;
const KEYS = seedsFrom(0, 16).map((number) => `k${number}`);

const keyOf = (id: number): string => KEYS[id % KEYS.length];
const jobs = (first: number, count: number) => seedsFrom(first, count).map((id) => ({ id, ms: COST_MS }));

async function appliedAt(host: Host, options = {}): Promise<number[]> {
  return (await at(host, (node) => Promise.all(KEYS.map((key) => node.read(key, { ms: 0 }, options))))).flat();
}

/**
 * Runs `load` while the second host holds a lock, and the third writes an unrelated key. Requires that no leader changes,
 * that the lock is kept, and that each node stays ready and says that the cluster serves. Returns the slowest write.
 */
async function undisturbed({ around }: Operator, hosts: Host[], load: () => Promise<void>): Promise<number> {
  const { world } = around;
  const ballots = () => hosts.map(({ node }) => node?.status().shards.map(({ ballot }) => ballot));
  const before = ballots();
  const held = await at(hosts[1], (node) => lock(node as never, 'held', { ttlMs: LOCK_TTL_MS }));
  const complaints = new Set<string>();
  let [isOver, slowestMs] = [false, 0];
  const repeat = async (host: Host, pauseMs: number, step: (node: CostlyNode) => Promise<unknown>) => {
    for (; !isOver; await world.sleep(pauseMs))
      await at(host, step).catch((error: Error) => complaints.add(`node ${host.id}: ${error.message}`));
  };
  const write = async (node: CostlyNode): Promise<void> => {
    const began = world.now;
    await kv(node as never).put('other', 'x');
    slowestMs = Math.max(slowestMs, world.now - began);
  };
  const probe = async (node: CostlyNode): Promise<void> => {
    await node.ready(100);
    const overview = (await node.assess?.()) as Overview | undefined;
    if (overview?.level !== 'ok') throw new Error(`${overview?.title}. ${overview?.text}`);
  };
  const watchers = [repeat(hosts[2], 100, write), ...hosts.map((host) => repeat(host, 500, probe))];
  await load();
  isOver = true;
  await Promise.all(watchers);
  assert.equal(ballots(), before, 'a leader has changed');
  assert.not(held.signal.aborted, `the lock is lost: ${held.signal.reason}`);
  assert.is(complaints.size, 0, [...complaints].join('\n'));
  return slowestMs;
}

/** Offers `perSecond` calls at each of `hosts` for LOAD_MS. Returns the successes per second in its second half. */
async function offer(
  { around: { world } }: Operator,
  hosts: Host[],
  calls: Calls,
  perSecond: number,
  call: (node: CostlyNode, id: number) => Promise<unknown>,
): Promise<number> {
  const began = world.now;
  const arrive = async (node: CostlyNode): Promise<void> => {
    const made: Promise<void>[] = [];
    for (; world.now < began + LOAD_MS; await world.sleep(20))
      while (made.length < ((world.now - began) * perSecond) / 1000) made.push(calls.make((id) => call(node, id)));
    await Promise.all(made);
  };
  await Promise.all(hosts.map((host) => at(host, arrive)));
  const late = calls.with('ok').filter(({ atMs }) => atMs > began + LOAD_MS / 2 && atMs <= began + LOAD_MS);
  return (2000 * late.length) / LOAD_MS;
}

const command = (node: CostlyNode, id: number) => node.propose(keyOf(id), { id, ms: COST_MS }, { timeout: 1000 });

function expectAtLeast(value: number, least: number, what: string): void {
  assert.ok(value >= least, `${what} is ${value}, and should be at least ${least}`);
}

function expectAtMost(value: number, most: number, what: string): void {
  assert.ok(value <= most, `${what} is ${value}, and should be at most ${most}`);
}

/** Requires that nearly all calls which failed were refused unsent, and that the nodes have counted them. */
function expectRefusals(calls: Calls, hosts: Host[]): void {
  const refused = calls
    .with('ERR_SYNOD_TIMEOUT')
    .filter(({ message }) => /not sent, because .* overloaded/.test(message));
  expectAtMost(1 - (calls.with('ok').length + refused.length) / calls.sent, 0.05, 'the share of other failures');
  assert.is(
    hosts.reduce((sum, host) => sum + (shardAt(host).refusedCalls ?? 0), 0),
    refused.length,
  );
}

for (const [times, least] of [
  [2, 0.8],
  [10, 0.7],
])
  test(`commands at ${times} times the capacity are answered at that capacity, and the rest is never applied`, () =>
    onCostlyNodes(async (operator, hosts) => {
      const calls = new Calls();
      let goodput = 0;
      const slowestMs = await undisturbed(operator, hosts, async () => {
        goodput = await offer(operator, hosts.slice(0, 2), calls, (times * CAPACITY) / 2, command);
      });
      expectAtLeast(goodput, least * CAPACITY, 'the goodput');
      expectAtMost(slowestMs, BYSTANDER_MS_MAX, "the bystander's latency");
      expectRefusals(calls, hosts);
      calls.expectApplied(await appliedAt(hosts[2]));
    }));

test('queries at twice the capacity are answered at that capacity', () =>
  onCostlyNodes(async (operator, hosts) => {
    const calls = new Calls();
    const query = (node: CostlyNode, id: number) => node.read(keyOf(id), { ms: COST_MS }, { timeout: 1000 });
    let goodput = 0;
    const slowestMs = await undisturbed(operator, hosts, async () => {
      goodput = await offer(operator, hosts.slice(0, 2), calls, 2 * CAPACITY, query);
    });
    expectAtLeast(goodput, 0.8 * 2 * CAPACITY, 'the goodput of two nodes');
    expectAtMost(slowestMs, BYSTANDER_MS_MAX, "the bystander's latency");
    expectRefusals(calls, hosts);
  }));

test("a burst that fits its timeout completes whole and in order, and its holder's renewals overtake it", () =>
  onCostlyNodes(async (operator, hosts) => {
    const { world } = operator.around;
    const [calls, count] = [new Calls(), 6 * CAPACITY];
    const send = (node: CostlyNode) => calls.make((id) => node.propose(keyOf(id), { id, ms: COST_MS }));
    let tookMs = 0;
    const slowestMs = await undisturbed(operator, hosts, async () => {
      const began = world.now;
      await at(hosts[1], (node) => Promise.all(seedsFrom(0, count).map(() => send(node))));
      tookMs = world.now - began;
    });
    assert.equal(
      calls.with('ok').map(({ id }) => id),
      seedsFrom(1, count),
    );
    expectAtLeast((count * COST_MS) / tookMs, 0.75, 'the share of the capacity');
    expectAtMost(slowestMs, BYSTANDER_MS_MAX, "the bystander's latency");
    const ids = await appliedAt(hosts[2]);
    calls.expectApplied(ids);
    assert.ok(ids.every((id, index) => index === 0 || keyOf(id) !== keyOf(ids[index - 1]) || id > ids[index - 1]));
  }));

/** Runs `script` at the first host, whose calls all wait for twice SHORT_TTL_MS behind those of other callers. */
function behindOthers(script: (node: CostlyNode, operator: Operator, hosts: Host[]) => Promise<void>): Promise<void> {
  return onCostlyNodes((operator, hosts) =>
    at(hosts[0], async (node) => {
      let isOver = false;
      const call = () => node.propose(KEYS[0], { ms: 4 * COST_MS });
      const loop = async (): Promise<void> => {
        while (!isOver) await call();
      };
      // The worker must know the cost of the calls, or it would take all of them at once.
      await Promise.all(seedsFrom(0, 50).map(call));
      const loops = seedsFrom(0, (2 * SHORT_TTL_MS) / (4 * COST_MS)).map(loop);
      await script(node, operator, hosts);
      isOver = true;
      await Promise.all(loops);
    }),
  );
}

test('a job runs in its first attempt although its claim has waited for longer than ttlMs', () =>
  behindOthers(async (node, operator) => {
    const [jobs, stop] = [queue<number>(node as never, 'jobs'), new AbortController()];
    const attempts: number[] = [];
    await jobs.add(1);
    const options = { ttlMs: SHORT_TTL_MS, signal: stop.signal };
    const running = jobs.process(async ({ attempt }) => void attempts.push(attempt), options);
    await operator.until('the job has run', () => attempts.length > 0, 6 * SHORT_TTL_MS);
    stop.abort();
    await running;
    assert.equal(attempts, [1]);
  }));

test('a waiter for a lock keeps its place although its ticket has waited for longer than ttlMs', () =>
  behindOthers(async (node, { around: { world } }, hosts) => {
    const take = (handle: CostlyNode) => lock(handle as never, 'held', { ttlMs: SHORT_TTL_MS });
    const first = await at(hosts[1], take);
    const second = take(node);
    await world.sleep(4 * SHORT_TTL_MS);
    const third = at(hosts[2], take);
    await world.sleep(SHORT_TTL_MS);
    await at(hosts[1], () => first.release());
    const held = await Promise.race([second, third]);
    await held.release();
    assert.is(held, await second);
    await third;
  }));

// A batch fires up to 500 due timers before its commands, so these must together be shorter than the lock's time to live.
for (const [kind, each] of [
  ['timers', 16],
  ['messages', 64],
] as const)
  test(`${kind} that are due together run near the capacity, and each once`, () =>
    onCostlyNodes(async (operator, hosts) => {
      const { world } = operator.around;
      const count = each * KEYS.length;
      const start = (node: CostlyNode, key: string, index: number) =>
        node.propose(key, {
          ms: 0,
          later: jobs(index * each, each),
          ...(kind === 'messages' && { to: keyOf(index + 1) }),
        });
      let [ids, tookMs] = [[0], 0];
      const slowestMs = await undisturbed(operator, hosts, async () => {
        const began = world.now;
        await at(hosts[0], (node) => Promise.all(KEYS.map((key, index) => start(node, key, index))));
        await operator.until(`all ${kind} have run`, async () => (ids = await appliedAt(hosts[0])).length >= count);
        tookMs = world.now - began;
      });
      assert.equal(
        ids.sort((a, b) => a - b),
        seedsFrom(0, count),
      );
      expectAtLeast((count * COST_MS) / tookMs, 0.75, 'the share of the capacity');
      expectAtMost(slowestMs, BYSTANDER_MS_MAX, "the bystander's latency");
    }));

// Nodes of equal speed are busy at the same time, so none of them would notice that the leader is silent.
const BURSTS: Record<string, (node: CostlyNode, all: Job[]) => Promise<unknown>> = {
  commands: (node, all) => Promise.all(all.map((job) => node.propose(KEYS[0], job))),
  queries: (node, all) => Promise.all(all.map((job) => node.read(KEYS[0], job))),
  timers: (node, later) => node.propose(KEYS[0], { ms: 0, later }),
  messages: (node, later) => node.propose(KEYS[0], { ms: 0, later, to: KEYS[1] }),
};

for (const [kind, send] of Object.entries(BURSTS))
  test(`a leader keeps leading through ${kind} that keep it busy for longer than its followers`, () =>
    onCostlyNodes(async (operator, hosts) => {
      const { world } = operator.around;
      const all = jobs(0, 50);
      let count = 0;
      world.costOf = (ms) => {
        if (ms === 0 || world.current.process !== hosts[0].process) return 0;
        count += 1;
        return 6 * ms;
      };
      await undisturbed(operator, hosts, async () => {
        await at(hosts[0], (node) => send(node, all));
        await operator.until(`the leader has run all ${kind}`, () => count >= all.length);
        await appliedAt(hosts[0]);
      });
    }));

test('an overloaded shard leaves another shard of its worker its turns', () =>
  onCostlyNodes(
    async (operator, hosts) => {
      const [busy, other] = [0, 1].map((shard) => KEYS.find((key) => hosts[0].node?.shardOf(key) === shard) as string);
      const [calls, others] = [new Calls(), new Calls()];
      const to = (key: string, timeout: number) => (node: CostlyNode) =>
        node.propose(key, { ms: COST_MS }, { timeout });
      await undisturbed(operator, hosts, async () => {
        await Promise.all([
          offer(operator, hosts.slice(0, 2), calls, CAPACITY, to(busy, 1000)),
          offer(operator, [hosts[0], hosts[2]], others, 5, to(other, 300)),
        ]);
      });
      assert.is(others.with('ok').length, others.sent);
    },
    { shards: 2 },
  ));

test('a leader that is three times slower than its followers does not fall behind', () =>
  onCostlyNodes(async (operator, hosts) => {
    const { world } = operator.around;
    const [leader, ...followers] = hosts;
    const calls = new Calls();
    world.costOf = (ms) => (world.current.process === leader.process ? 3 : 1) * ms;
    const { ballot } = shardAt(leader);
    const load = () => offer(operator, followers, calls, CAPACITY / 2, command);
    const goodput = ((await load()) + (await load())) / 2;
    const ended = world.now;
    calls.expectApplied(await appliedAt(leader, { timeout: 60_000 }));
    // The leader may take the first windows of both followers at once. Without a limit, it would lag by 24 s.
    expectAtMost(world.now - ended, 2 * 256 * 3 * COST_MS, 'the time that the leader needs to catch up');
    expectAtLeast(goodput, (0.5 * CAPACITY) / 3, 'the goodput');
    assert.is(shardAt(leader).ballot, ballot);
  }));

for (const when of ['from the start', 'only later'])
  test(`a disk that flushes in 200 ms ${when} still answers all callers in each flush`, () =>
    onCostlyNodes(async (operator, hosts) => {
      const { world } = operator.around;
      const [callers, flushMs, padding] = [400, 200, 'x'.repeat(300)];
      const slowDown = (): void => {
        for (const { process } of hosts) (process as Process).flushMs = flushMs;
      };
      /** Returns the calls per caller and flush in the second half of `ms`. */
      const measure = async (ms: number, pauseMs: number): Promise<number> => {
        const [began, calls] = [world.now, new Calls()];
        const loop = async (node: CostlyNode): Promise<void> => {
          while (world.now < began + ms) {
            await calls.make((id) => node.propose(keyOf(id), { ms: 0.01, padding }));
            if (pauseMs > 0) await world.sleep(pauseMs);
          }
        };
        await at(hosts[0], (node) => Promise.all(seedsFrom(0, callers).map(() => loop(node))));
        const late = calls.with('ok').filter(({ atMs }) => atMs > began + ms / 2 && atMs <= began + ms);
        return (late.length * flushMs) / callers / (ms / 2);
      };
      if (when === 'only later') await measure(300, 100);
      else {
        for (const host of hosts) host.kill();
        for (const host of hosts) host.start();
        slowDown();
        await operator.ready();
      }
      slowDown();
      expectAtLeast(await measure(4000, 0), 0.85, 'the calls per caller and flush');
    }));

test('a first burst of 200 cheap commands shares one round trip', () =>
  onCostlyNodes(async ({ around: { world }, network }, hosts) => {
    network.latency = () => 50;
    const time = (host: Host, count: number) =>
      at(host, async (node) => {
        const began = world.now;
        await Promise.all(seedsFrom(0, count).map((id) => node.propose(keyOf(id), { ms: 0.01 })));
        return world.now - began;
      });
    for (const host of hosts.slice(0, 2)) {
      // The first call opens the session.
      await time(host, 1);
      const singleMs = await time(host, 1);
      expectAtMost(await time(host, 200), singleMs + 20, 'the time of the burst');
    }
  }));

test.run();
