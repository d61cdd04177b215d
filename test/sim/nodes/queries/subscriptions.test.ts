/** Subscriptions at a node and at a remote client, while leaders die, the shard count changes or the link is narrow. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { MachineCalls, SubscribeCall } from '../../../../src/api/typed-calls.ts';
import { openClient } from '../../../../src/client/client.ts';
import { HttpClient } from '../../../../src/client/http-client.ts';
import { loadHostedMachine } from '../../../../src/machine/hosting/load.ts';
import { effort } from '../../../support/effort.ts';
import { deploy as deploySum, scripted as scriptedSums, sum } from '../handlers/sum-scene.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Host } from '../harness/host.ts';
import { idsOf, type Operator } from '../harness/operator.ts';
import { launch, startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';

type Counters = MachineCalls<{ type: string }, string, number> & SubscribeCall<string, number>;

const test = suite('sim subscriptions');
const MACHINE = new URL('../machines/promise-machine.js?version=1', import.meta.url).href;
const KEYS = ['a', 'b', 'c', 'd', 'e', 'f'];

/** Follows each key's counter through `host` and through a client, and raises the counters throughout `disturb`. */
async function follow(operator: Operator, host: Host, disturb: () => Promise<void>): Promise<void> {
  const node = host.node as unknown as Counters;
  await using client = openClient({ url: [...operator.members].reverse().map(({ url }) => url), timeoutMs: 3000 });
  const stop = new AbortController();
  const seen: { key: string; counts: number[] }[] = [];
  const collect = async (caller: Counters, key: string): Promise<void> => {
    const counts: number[] = [];
    seen.push({ key, counts });
    for await (const count of caller.subscribe(key, 'count', { signal: stop.signal })) counts.push(count ?? 0);
  };
  const loops = Promise.all(
    KEYS.flatMap((key) => [host.execute(() => collect(node, key)), collect(client as unknown as Counters, key)]),
  );
  const raise = (key: string) => host.execute(() => node.propose(key, { type: 'count' }, { timeout: 3000 }));
  const expectCurrent = async (): Promise<void> => {
    for (const key of KEYS) {
      const last = await raise(key);
      const isCurrent = () => seen.every((one) => one.key !== key || one.counts.at(-1) === last);
      await Promise.race([loops, operator.until(`all subscriptions of ${key} have ${last}`, isCurrent)]);
    }
  };
  await expectCurrent();
  let isDisturbed = true;
  // The other keys stay idle, so their subscriptions are waiting when the shards change.
  const writes = (async () => {
    while (isDisturbed) await Promise.allSettled([...KEYS.slice(0, 3).map(raise), operator.around.world.sleep(100)]);
  })();
  await disturb();
  isDisturbed = false;
  await writes;
  await expectCurrent();
  stop.abort();
  await loops;
  for (const { counts } of seen)
    assert.equal(
      counts,
      [...new Set(counts)].sort((one, other) => one - other),
    );
}

function scripted(title: string, script: (operator: Operator, hosts: Host[]) => Promise<void>): void {
  test(title, async () => {
    await loadHostedMachine(MACHINE);
    const run = async (operator: Operator): Promise<void> => {
      operator.around.hasEndpoints = true;
      await script(operator, await startVoters(operator, 3));
    };
    await expectToPass(seedsFrom(1, effort(1, 8)), run, { shards: 2, workers: 1, machine: MACHINE });
  });
}

scripted('answers only advance, and reach the last one, through failovers and an outage', (operator, hosts) =>
  follow(operator, hosts[0], async () => {
    const [own, ...others] = hosts;
    for (const victim of others) {
      await operator.until(`node ${victim.id} leads`, async () => {
        for (const host of hosts)
          await host.execute(async () => host.node?.transferLeadership(0, victim.id)).catch(() => {});
        return own.node?.status().shards[0].leader === victim.id;
      });
      await victim.stop('power cut');
      await operator.around.world.sleep(3000);
      await launch(operator, victim);
      await operator.ready();
    }
    for (const host of others) await host.stop('kill');
    await operator.around.world.sleep(15_000);
    for (const host of others) await launch(operator, host);
    await operator.ready();
  }),
);

for (const shards of [1, 5])
  scripted(
    `answers only advance, and reach the last one, through a change to ${shards} shards`,
    async (operator, hosts) => {
      const deploy = async (host: Host): Promise<void> => {
        await operator.stop([host]);
        host.start({ members: idsOf(hosts), shards, reshard: 'rolling' });
        await operator.until(`node ${host.id} opens`, () => host.node !== undefined);
      };
      for (const host of hosts.slice(0, 2)) await deploy(host).then(() => operator.ready());
      await follow(operator, hosts[0], async () => {
        await deploy(hosts[2]);
        const isDone = ({ node }: Host) =>
          node?.status().shards.length === shards && node.status().reshard === undefined;
        await operator.until('all have the new count', () => hosts.every(isDone));
        await operator.ready();
      });
    },
  );

type Pages = MachineCalls<null, number, string> & SubscribeCall<number, string>;

/** Follows the key `a` at 1 Mbit/s, where 150 answers of 10 kB take 12 s. `counts` has the latest answer of each. */
async function overNarrowLink(
  subscriptions: number,
  answerBytes: number,
  script: (operator: Operator, pages: Pages, counts: number[], hosts: Host[]) => Promise<void>,
): Promise<void> {
  const machine = new URL('../machines/page-machine.js', import.meta.url).href;
  await loadHostedMachine(machine);
  const run = async (operator: Operator): Promise<void> => {
    operator.around.hasEndpoints = true;
    const hosts = await startVoters(operator, 3);
    await using client = openClient({ url: hosts.map(({ url }) => url) });
    const pages = client as unknown as Pages;
    operator.network.slowTo.set(operator.around.world.current.process.host, 125);
    const stop = new AbortController();
    const counts = new Array(subscriptions).fill(-1);
    const loops = counts.map(async (_, i) => {
      // Equal queries would share one answer. The fraction does not change its size.
      const query = answerBytes + i / subscriptions;
      for await (const page of pages.subscribe('a', query, { signal: stop.signal })) counts[i] = Number(page);
    });
    await script(operator, pages, counts, hosts);
    stop.abort();
    await Promise.all(loops);
  };
  await expectToPass(seedsFrom(1, effort(1, 4)), run, { shards: 1, workers: 1, machine });
}

test('subscriptions stay current although their answers together outlast the timeout on a narrow link', () =>
  overNarrowLink(150, 10_000, async (operator, pages, counts) => {
    for (const count of [0, 1, 2]) {
      if (count > 0) await pages.propose('a', null);
      await operator.until(`all subscriptions have ${count}`, () => counts.every((one) => one === count), 15_000);
    }
    // Each signal makes a batch of its own. The slow downloads must not have taught the window to refuse them.
    const reads = Array.from({ length: 60 }, () => pages.read('a', 0, { signal: new AbortController().signal }));
    assert.equal(await Promise.all(reads), new Array(60).fill('2'));
  }));

test('on a narrow link, every subscription gets its turn while the key keeps changing', () =>
  overNarrowLink(300, 10_000, async (operator, pages, counts, [host]) => {
    const late = pages.subscribe('b', 0);
    let first: unknown;
    let before: number[] = [];
    for (let second = 0; second < 90; second++) {
      await host.execute(() => (host.node as unknown as Pages).propose('a', null));
      await operator.around.world.sleep(1000);
      if (second !== 30) continue;
      before = [...counts];
      void late.next().then(({ value }) => (first = value));
    }
    const starved = counts.filter((count, i) => count === before[i]);
    assert.equal([starved.length, first], [0, '0']);
    await late.return?.();
  }));

test("subscriptions with small answers leave room for the client's other calls on a saturated link", () =>
  overNarrowLink(2000, 1000, async (operator, pages, _counts, [host]) => {
    const calls: Promise<unknown>[] = [];
    for (let second = 0; second < 40; second++) {
      await host.execute(() => (host.node as unknown as Pages).propose('a', null));
      await operator.around.world.sleep(1000);
      // The first window is wide, so the first answers of all subscriptions are sent at once.
      if (second >= 20) calls.push(Promise.all([pages.read('b', 0), pages.propose('b', null)]).catch(String));
    }
    assert.equal(
      (await Promise.all(calls)).filter((result) => typeof result === 'string'),
      [],
    );
  }));

for (const protocol of ['a link', 'plain HTTP'] as const)
  test(`subscriptions run again after a restart and after a switch, at a node and over ${protocol}`, () => {
    const [first, edited, second] = ['1', '1&label=edited', '2&label=edited'].map((rest) =>
      sum(`labels&version=${rest}`),
    );
    return scriptedSums([first, edited, second], async (operator) => {
      operator.around.hasEndpoints = true;
      const [own, ...others] = await startVoters(operator, 3);
      const { upgrade } = HttpClient.prototype;
      if (protocol === 'plain HTTP') HttpClient.prototype.upgrade = () => Promise.reject(new Error('a proxy'));
      await using client = openClient({ url: own.url, timeoutMs: 3000 });
      const stop = new AbortController();
      const last = new Map<object, unknown>();
      const collect = async (caller: object): Promise<void> => {
        for await (const answer of (caller as Counters).subscribe('k', '', { signal: stop.signal }))
          last.set(caller, answer);
      };
      const shows = (caller: object, answer: string) =>
        operator.until(`it shows ${answer}`, () => last.get(caller) === answer);
      try {
        const loops = [collect(client)];
        await shows(client, 'usual 1');
        await deploySum(operator, own, edited);
        await shows(client, 'edited 1');
        await deploySum(operator, own, second);
        const node = own.node as object;
        loops.push(own.execute(() => collect(node)));
        await shows(node, 'edited 1');
        for (const host of others) await deploySum(operator, host, second);
        for (const caller of [node, client]) await shows(caller, 'edited 2');
        stop.abort();
        await Promise.all(loops);
      } finally {
        HttpClient.prototype.upgrade = upgrade;
      }
    });
  });

test.run();
