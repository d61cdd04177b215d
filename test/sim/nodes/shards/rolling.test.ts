/** Nodes that serve change their shard count: one script for each promise about failures and about `reshard: true`. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { NodeOptions } from '../../../../src/config/index.ts';
import type { Node } from '../../../../src/handles/node.ts';
import { kv } from '../../../../src/index.ts';
import { loadHostedMachine } from '../../../../src/machine/hosting/load.ts';
import { interrupt } from '../episodes/episodes.ts';
import { holdUp, onStep, type Request, STEPS } from '../episodes/reshard-episode.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Host } from '../harness/host.ts';
import { idsOf, type Operator } from '../harness/operator.ts';
import { type Script, seedsFrom } from '../harness/simulate.ts';
import type { Process } from '../system/world.ts';

const THROWING = new URL('../machines/unsplit-machine.js?throws', import.meta.url).href;
await loadHostedMachine(THROWING);

const test = suite('sim rolling resharding');
const ROLLING: Request = { shards: 3, reshard: 'rolling' };

function scripted(title: string, script: Script, settings?: NodeOptions): void {
  test(title, async () => void (await expectToPass(seedsFrom(1, 1), script, { shards: 2, workers: 1, ...settings })));
}

/** Restarts the hosts in turn with `request`, each once it is ready. It does not wait for the last. */
async function deploy(operator: Operator, hosts: readonly Host[], request: Request): Promise<void> {
  for (const [at, host] of hosts.entries()) {
    if (at > 0) await operator.ready([hosts[at - 1]]);
    await operator.stop([host]);
    host.start({ members: idsOf(operator.members), ...request });
    host.commandLine = { members: idsOf(operator.members), ...request };
  }
}

const statusOf = (host: Host) => host.node?.status();

function switched(operator: Operator, shards: number, workers = 1): Promise<void> {
  const isDone = (host: Host): boolean => {
    const status = statusOf(host);
    return status?.shards.length === shards && status.workers.length === workers && status.reshard === undefined;
  };
  return operator.until(`all have ${shards} shards and ${workers} workers`, () => operator.members.every(isDone));
}

/** Returns a function that counts the pauses which `host` has begun. */
function countPauses(host: Host): () => number {
  let pauses = 0;
  host.onLog = (text) => {
    if (STEPS.recover.test(text) && text.includes('(0 of')) pauses += 1;
  };
  return () => pauses;
}

for (const step of ['recover', 'write'] as const)
  scripted(
    `the others serve again if a member is lost in the step ${step}, and continue when it is back`,
    async (operator) => {
      const [first, second, third] = await operator.bootstrap([1, 2, 3]);
      onStep(third, step, () => third.kill());
      const pauses = countPauses(first);
      await deploy(operator, [first, second, third], ROLLING);
      await operator.until('node 3 is lost', () => third.process === undefined);
      const lostAt = operator.around.world.now;
      await operator.until('node 1 says whom it waits for', () => {
        const { isPaused, detail = '' } = statusOf(first)?.reshard ?? {};
        return isPaused === false && detail.includes('node 3 has not answered yet');
      });
      assert.ok(operator.around.world.now < lostAt + 10_000, 'a silent member does not use up the deadline');
      await operator.expectService(first);
      const before = pauses();
      await operator.around.world.sleep(30_000);
      assert.equal([pauses(), statusOf(first)?.shards.length], [before, 2]);
      third.start();
      await switched(operator, 3);
      await operator.expectService(third);
    },
  );

for (const [how, limit, warning] of [
  [
    'stuck application',
    {},
    /no progress for 20 s .* waiting for node 3 to capture.* set maxPauseMs .* restart node 3\.$/,
  ],
  ['stuck builder', { maxPauseMs: 3000 }, /reached maxPauseMs \(3000\) .* waiting for node 3 to write/],
] as const)
  scripted(`the pause ends despite a ${how}, and is repeated only after that node's restart`, async (operator) => {
    const { world } = operator.around;
    const [first, second, third] = await operator.bootstrap([1, 2, 3]);
    await deploy(operator, [first, second], { ...ROLLING, ...limit });
    await operator.ready();
    const warnings: string[] = [];
    for (const host of [first, second])
      host.onLog = (text) => void (text.startsWith('Resharding has failed') && warnings.push(text));
    onStep(third, 'recover', () => holdUp(operator, third, how, 600_000));
    await deploy(operator, [third], ROLLING);
    await operator.until('the others give up', () => warnings.length === 2);
    assert.match(warnings.find((text) => text.includes('maxPauseMs')) ?? String(warnings), warning);
    const pauses = countPauses(first);
    await operator.expectService(first);
    await world.sleep(25_000);
    assert.equal([pauses(), statusOf(first)?.shards.length], [0, 2]);
    assert.match(String(statusOf(first)?.reshard?.detail), 'waits for the restart of node 3');
    third.kill();
    third.start();
    await switched(operator, 3);
  });

for (const step of ['switch', 'done'] as const)
  scripted(
    `a node whose disk fills in the step ${step} lets the others serve, and follows by itself`,
    async (operator) => {
      const [first, second, third] = await operator.bootstrap([1, 2, 3]);
      let isFull = true;
      let warnings = 0;
      onStep(third, step, () => {
        third.onLog = (text) => void (text.startsWith('Resharding waits for disk space') && warnings++);
        (third.process as Process).beforeWrite = () => {
          if (isFull) throw Object.assign(new Error('ENOSPC: no space left on device'), { code: 'ENOSPC', errno: -28 });
        };
      });
      await deploy(operator, [first, second, third], ROLLING);
      await operator.until('the others have switched', () =>
        [first, second].every((one) => statusOf(one)?.shards.length === 3),
      );
      await operator.expectService(first);
      await operator.around.world.sleep(3000);
      const { node } = third;
      assert.equal([warnings, statusOf(third)?.reshard?.isPaused], [1, true]);
      isFull = false;
      await switched(operator, 3);
      await operator.expectService(third);
      assert.is(third.node, node);
    },
  );

scripted('a node blames the stuck member, and not one that it has lost just before the deadline', async (operator) => {
  const { world } = operator.around;
  const [first, second, third] = await operator.bootstrap([1, 2, 3]);
  await deploy(operator, [first, second], { ...ROLLING, maxPauseMs: 3000 });
  await operator.ready();
  let warning = '';
  second.onLog = (text) => {
    if (text.startsWith('Resharding has failed')) warning = text;
  };
  onStep(third, 'recover', () => holdUp(operator, third, 'stuck application', 600_000));
  await deploy(operator, [third], ROLLING);
  await operator.until('node 2 waits for node 3', () =>
    /node 3 to capture/.test(statusOf(second)?.reshard?.detail ?? ''),
  );
  await world.sleep(500);
  first.kill();
  await operator.until('node 2 gives up', () => warning !== '');
  assert.match(warning, /waiting for node 3 to capture.* restart node 3\.$/);
  first.start();
  third.kill();
  third.start();
  await switched(operator, 3);
});

scripted('a node that refuses does not wait beyond the deadline for a stuck one to hear of it', async (operator) => {
  const hosts = await operator.bootstrap([1, 2]);
  const [first, second] = hosts;
  onStep(first, 'recover', () => Object.assign(first.process as Process, { failsThreadStart: true }));
  onStep(second, 'recover', () => holdUp(operator, second, 'stuck application', 600_000));
  await deploy(operator, hosts, { reshard: 'rolling', workers: 2, maxPauseMs: 2000 });
  await operator.until('node 1 ends its pause', () =>
    /node 1 waits for its restart.*The snapshot of shard \d failed/.test(statusOf(first)?.reshard?.detail ?? ''),
  );
});

scripted('a slow build delays the pause, and the status shows it', async (operator) => {
  const hosts = await operator.bootstrap([1, 2, 3]);
  const [first, , third] = hosts;
  const pauses = countPauses(first);
  onStep(third, 'ahead', () => holdUp(operator, third, 'stuck builder', 8000));
  await deploy(operator, hosts, ROLLING);
  const showsBuild = (): boolean => /^node 3 is .* \(\d of 2 done\)$/.test(statusOf(first)?.reshard?.detail ?? '');
  await operator.until('only the build of node 3 is awaited', showsBuild);
  await operator.expectService(third);
  assert.equal([pauses(), statusOf(third)?.reshard?.buildsInPause], [0, undefined]);
  await switched(operator, 3);
  assert.is(pauses(), 1);
});

scripted('a node whose worker restarts after its build says that it must build in the pause', async (operator) => {
  const hosts = await operator.bootstrap([1, 2]);
  const [first, second] = hosts;
  const pauses = countPauses(first);
  onStep(second, 'ahead', () => holdUp(operator, second, 'stuck builder', 4000));
  await deploy(operator, hosts, ROLLING);
  await operator.until('node 1 has built', () => /^node 2 is .* done\)$/.test(statusOf(first)?.reshard?.detail ?? ''));
  await first.execute(() => first.crashWorker());
  (first.process as Process).failsThreadStart = false;
  await operator.until('node 1 says so', () => /loaded again/.test(statusOf(first)?.reshard?.buildsInPause ?? ''));
  assert.is(pauses(), 0);
  await switched(operator, 3);
  await operator.expectService(first);
});

scripted(
  'the voter does not pause until a standby has caught up',
  async (operator) => {
    const { world } = operator.around;
    const [voter] = await operator.bootstrap([1]);
    const standby = await operator.offer(2);
    await operator.change(voter, { voters: [voter], standbys: [standby] });
    await operator.ready();
    await deploy(operator, [standby], ROLLING);
    await operator.ready();
    // Only the group workers stand still, so the standby keeps its link and answers probes.
    const end = world.now + 6000;
    (standby.process as Process).blockedUntil = ({ shards }) => (shards > 0 ? end : 0);
    const pauses = countPauses(voter);
    await deploy(operator, [voter], ROLLING);
    await operator.expectService(voter);
    await world.sleep(end - 100 - world.now);
    assert.equal([pauses(), statusOf(voter)?.reshard?.detail], [0, 'node 2 waits for its replicas to catch up']);
    await switched(operator, 3, 2);
    assert.is(pauses(), 1);
  },
  { workers: 2 },
);

scripted('session and stale reads do not go backward when the old shards open again', async (operator) => {
  // Another client's later command would record that the last increment was chosen.
  operator.around.callInstead = async () => true;
  const hosts = await operator.bootstrap([1, 2, 3]);
  const [first, , third] = hosts;
  await deploy(operator, hosts.slice(0, 2), ROLLING);
  await operator.ready();
  // Without its peers, node 1 cannot learn again that its last votes were chosen.
  onStep(first, 'recover', () => interrupt(operator, first, 'isolate'));
  const node = first.node as Node;
  const reading = first.execute(async () => {
    let count = 0;
    for (; node.status().reshard?.isPaused !== true; await operator.around.world.sleep(100))
      count = await kv(node).increment('own');
    const reads = (['session', 'stale'] as const).map((consistency) => kv(node).get('own', { consistency }));
    return { count, values: (await Promise.all(reads)).map((entry) => Number(entry?.value)) };
  });
  await deploy(operator, [third], ROLLING);
  await operator.until('node 1 pauses', () => operator.network.isolated.has(1));
  await operator.until('node 1 gives up', () => statusOf(first)?.reshard?.isPaused === false);
  await operator.around.world.sleep(3000);
  operator.network.isolated.clear();
  const { count, values } = await reading;
  assert.equal(values, [count, count]);
});

scripted('a canLead that knows only the new shards leaves no old one without a leader', async (operator) => {
  const hosts = await operator.bootstrap([1, 2, 3]);
  operator.around.settings.canLead = (shard, node) => [[2]][shard].includes(node);
  await deploy(operator, hosts, { shards: 1, reshard: 'rolling' });
  await switched(operator, 1);
  await operator.ready();
  assert.is(statusOf(hosts[0])?.shards[0].leader, 2);
});

scripted('prepared members wait for a missing one, and say so', async (operator) => {
  const hosts = await operator.bootstrap([1, 2, 3]);
  let missing: Host | undefined;
  let heal = (): void => {};
  // The first member that prepares is cut off before the others learn of it.
  for (const host of hosts)
    onStep(host, 'prepare', () => {
      if (missing !== undefined) return;
      missing = host;
      heal = interrupt(operator, host, 'isolate');
    });
  await deploy(operator, hosts, ROLLING);
  await operator.until('a member has prepared', () => missing !== undefined);
  await operator.around.world.sleep(20_000);
  const { isPaused, awaited, detail } = ((missing as Host).node as Node).status().reshard ?? {};
  assert.equal([isPaused, awaited], [true, idsOf(hosts.filter((host) => host !== missing))]);
  assert.match(String(detail), 'without which the outcome is unknown');
  heal();
  await switched(operator, 3);
});

scripted(
  'after a refusal, all serve the old shards and do not try again',
  async (operator) => {
    operator.around.callInstead = async () => true;
    const hosts = await operator.bootstrap([1, 2, 3]);
    const pauses = countPauses(hosts[0]);
    await deploy(operator, hosts.slice(0, 1), ROLLING);
    await operator.until('node 1 announces a long pause', () =>
      /outside the store/.test(statusOf(hosts[0])?.reshard?.buildsInPause ?? ''),
    );
    await deploy(operator, hosts.slice(1), ROLLING);
    const saysWhy = (host: Host): boolean =>
      /node 2 waits for its restart.*exportByKey failed.*the node's log has the details$/.test(
        statusOf(host)?.reshard?.detail ?? '',
      );
    await operator.until('all report the refusal', () => hosts.every(saysWhy));
    await operator.around.world.sleep(30_000);
    await operator.ready();
    assert.equal([pauses(), statusOf(hosts[0])?.shards.length], [1, 2]);
  },
  { machine: THROWING },
);

scripted(
  'with reshard: true left in, only the node that needs a change waits, and only while it does',
  async (operator) => {
    const hosts = await operator.bootstrap([1, 2, 3]);
    const [first, second, third] = hosts;
    await deploy(operator, hosts, { reshard: true });
    await operator.ready();
    await operator.idle(1000);
    await deploy(operator, [third], { reshard: true, workers: 2 });
    await operator.until('node 1 shows the wish', () => statusOf(first)?.reshard?.wishes[0]?.node === 3);
    await deploy(operator, [second], { reshard: true });
    await operator.ready([first, second]);
    await operator.expectService(second);
    await deploy(operator, [third], { reshard: true });
    await switched(operator, 2);
    await operator.ready();
  },
);

scripted('a rolling change of workers pauses once, although every node has the setting', async (operator) => {
  const hosts = await operator.bootstrap([1, 2, 3]);
  await deploy(operator, hosts, { reshard: 'rolling' });
  await operator.ready();
  const pauses = countPauses(hosts[0]);
  await deploy(operator, hosts, { reshard: 'rolling', workers: 2 });
  await switched(operator, 2, 2);
  assert.is(pauses(), 1);
});

test.run();
