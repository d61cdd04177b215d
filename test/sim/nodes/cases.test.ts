/**
 * Histories that once forked data or stopped a cluster, as scripts for the node simulator. The simulator checks every
 * call of the clients, and that each step ends in time. The seed varies timing and the ways in which nodes stop.
 */
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { forceNewCluster } from '../../../src/backup/force-new-cluster.ts';
import { liveBackupSource } from '../../../src/backup/live-source.ts';
import { restore } from '../../../src/backup/restore.ts';
import { takeBackup } from '../../../src/backup/take.ts';
import { writeBackup } from '../../../src/backup/writer.ts';
import type { NodeOptions } from '../../../src/config/index.ts';
import { detectMachine } from '../../../src/coordinator/rollout/detect-machine.ts';
import type { Node } from '../../../src/handles/node.ts';
import { loadHostedMachine } from '../../../src/machine/hosting/load.ts';
import { GroupDriver } from '../../../src/replica/group/driver.ts';
import { setStateAside } from '../../../src/storage/datadir/spare-state.ts';
import { kv } from '../../../src/store/open.ts';
import { effort } from '../../support/effort.ts';
import { acceptUntilItVotes, EPISODES, expectVote } from './episodes/episodes.ts';
import { Coverage } from './harness/coverage.ts';
import { expectToPass } from './harness/expect.ts';
import { DIRECTORY, type Host, KEYS } from './harness/host.ts';
import { type Account, urlOf } from './harness/ledger.ts';
import type { Operator } from './harness/operator.ts';
import { type Script, seedsFrom } from './harness/simulate.ts';
import { createStage } from './harness/story.ts';
import { trouble } from './machines/fragile-machine.ts';
import { ROOT } from './system/disk.ts';

const test = suite('sim node cases');

function scripted(title: string, script: Script, settings?: NodeOptions): void {
  test(title, async () => void (await expectToPass(seedsFrom(1, effort(1, 2)), script, settings)));
}

const isLinked = ({ node }: Host): boolean => (node as Node).links.every(({ state }) => state === 'up');

/** Node 1 starts alone, and the cluster grows to three voters. Returns node 1 with a copy from before. */
async function grow(operator: Operator) {
  const [first] = await operator.bootstrap([1]);
  const copy = operator.keepCopy(first);
  const added = [await operator.offer(2), await operator.offer(3)];
  await operator.change(first, { voters: [first], standbys: added });
  for (let round = 0; round < 40; round++) await operator.expectService(first);
  await operator.change(first, { voters: [first, ...added], standbys: [] });
  await operator.ready();
  await operator.expectService(added[0]);
  return copy;
}

test('a seed always gives the same run', async () => {
  const [first, , again] = await expectToPass([1019, 4, 1019], { episodes: 1, without: ['rollbacks'] });
  assert.equal(again, first);
  assert.match(first.summary.join(' '), /2 shards.* leases/, 'the random name of a lease selects its shard');
  assert.ok(first.counts['writes'] > 0 && first.counts['reads'] > 0);
});

for (const members of [[1], [1, 2, 3]]) {
  scripted(
    `an old copy of the first node starts with members ${members} after a power cut, and votes again`,
    async (operator) => {
      const { host, directory } = await grow(operator);
      await host.stop('power cut');
      host.putBack(directory, false);
      host.start({ members });
      await expectVote(operator, host);
    },
  );
}

scripted('the first node does not serve if it bootstraps again with an empty directory', async (operator) => {
  const { host } = await grow(operator);
  await host.stop('kill');
  host.wipe();
  host.start({ members: [1], bootstrap: true });
  await operator.around.world.sleep(6000);
  await operator.rejoin(host);
  await expectVote(operator, host);
});

scripted(
  'a copy from the first epoch starts with the current members after the cluster has shrunk',
  async (operator) => {
    const [one, two] = await operator.bootstrap([1, 2, 3]);
    const { directory } = operator.keepCopy(one);
    await operator.change(one, { voters: [one, two], standbys: [] });
    await operator.ready();
    await operator.stop([one, ...operator.removed]);
    one.putBack(directory, false);
    one.commandLine = { members: [1, 2] };
    await operator.ready();
  },
);

scripted('a copy from the first epoch starts while the only added member is down', async (operator) => {
  const founders = await operator.bootstrap([1, 2, 3]);
  const { host, directory } = operator.keepCopy(founders[0]);
  const added = await operator.offer(4);
  await operator.change(host, { voters: founders, standbys: [added] });
  await operator.ready();
  await operator.stop([host, added]);
  host.putBack(directory, false);
  host.commandLine = { members: [1, 2, 3, 4] };
  await operator.expectService(host);
});

scripted('a former sole voter rejoins with an empty directory', async (operator) => {
  operator.network.latencyMs = 40;
  const { host } = await grow(operator);
  await operator.rejoin(host);
  await expectVote(operator, host);
});

scripted('one of two voters votes again after a rollback to a time with three voters', async (operator) => {
  const [one, two, three] = await operator.bootstrap([1, 2, 3]);
  const { directory } = operator.keepCopy(one);
  await operator.change(one, { voters: [one, two], standbys: [three] });
  await operator.stop([one]);
  await operator.expectService(one);
  await operator.stop([one]);
  one.putBack(directory, false);
  one.start({ members: [1, 2, 3] });
  await expectVote(operator, one);
});

for (const age of ['three voters', 'two voters'])
  scripted(`two rolled-back voters elect no leader, with one copy from a time with ${age}`, async (operator) => {
    const [one, two, three] = await operator.bootstrap([1, 2, 3]);
    const early = one.copy();
    await operator.change(one, { voters: [one, two], standbys: [three] });
    await operator.ready();
    const copies = [age === 'three voters' ? early : one.copy(), two.copy()];
    await operator.stop([one, two]);
    await operator.start([one, two]);
    await operator.ready();
    await operator.until('all links are up', () => isLinked(three));
    await operator.expectService(three);
    await operator.stop([one, two]);
    // The standby shows each voter that it was rolled back. Only the standby has the last writes, and then it stops.
    for (const [at, host] of [one, two].entries()) {
      host.putBack(copies[at], false);
      host.start({ members: [1, 2, 3] });
      await operator.around.world.sleep(3000);
      await operator.stop([host]);
    }
    await operator.stop([three]);
    for (const host of [one, two]) host.start();
    await operator.around.world.sleep(6000);
    assert.ok(one.node?.status().shards.every(({ leader }) => leader === 0));
  });

for (const count of [1, 2])
  scripted(`accept also excludes members that no remaining node knew of (${count})`, async (operator) => {
    const [one, two, three] = await operator.bootstrap([1, 2, 3]);
    const copy = three.copy();
    const added = [await operator.offer(4), ...(count === 2 ? [await operator.offer(5)] : [])];
    await operator.stop([one]);
    await operator.change(three, { voters: [one, three, added[0]], standbys: [] });
    if (count === 2) await operator.change(three, { voters: [three, ...added], standbys: [] });
    const members = operator.members.map(({ id }) => id);
    await operator.ready([three, ...added]);
    await operator.expectService(three);
    await operator.stop([two, three, ...added]);
    three.putBack(copy, false);
    operator.around.history.beginEra(new Map(), true);
    operator.found([one, two, three], false);
    await acceptUntilItVotes(operator, three, [one]);
    // Two of the returning nodes are a majority of the abandoned members, and may serve until they find out.
    for (const host of added) {
      host.hasClient = count === 1;
      host.start({ members });
    }
    await operator.until('the returning nodes are excluded', () =>
      added.every(({ node }) => node?.status().isExcluded === true),
    );
    await operator.around.world.sleep(2500);
    for (const host of [one, three]) {
      assert.equal(
        host.node?.status().members.map(({ id }) => id),
        [1, 2, 3],
      );
      await operator.expectService(host);
    }
  });

scripted('an excluded member stops serving even if it had become the only voter', async (operator) => {
  const [one, two, three] = await operator.bootstrap([1, 2, 3]);
  const copy = three.copy();
  await operator.stop([one]);
  await operator.change(two, { voters: [two], standbys: [] });
  await operator.expectService(two);
  await operator.stop([two, three]);
  three.putBack(copy, false);
  operator.around.history.beginEra(new Map(), true);
  operator.found([one, two, three], false);
  await acceptUntilItVotes(operator, three, [one]);
  two.hasClient = false;
  two.start({ members: [2] });
  await operator.until('node 2 is excluded', () => two.node?.status().isExcluded === true);
  await operator.around.world.sleep(2500);
  assert.is(await two.execute(() => two.call(KEYS[0], true)), false);
  await operator.expectService(one);
});

scripted('a rejoining node that starts before its peers takes their cluster id', async (operator) => {
  const [one, , three] = await operator.bootstrap([1, 2, 3]);
  const four = await operator.offer(4);
  await operator.change(one, { voters: [one, three, four], standbys: [] });
  await operator.ready();
  await operator.stop([...operator.members, ...operator.removed]);
  await operator.rejoin(four);
  await operator.until('the start has failed', () => four.failure !== undefined);
  assert.is(four.disk.find(`${DIRECTORY}/node.json`), undefined);
  await operator.start(operator.members);
  await expectVote(operator, four);
});

for (const isLaterMember of [false, true]) {
  const met = isLaterMember ? 'a member that joins later' : 'the other member';
  scripted(`${met} refuses a node that accept has excluded, while the accepted node is down`, async (operator) => {
    const [accepted, witness, absent] = await operator.bootstrap([1, 2, 3]);
    const later = await operator.offer(4);
    await operator.stop([witness]);
    const directory = accepted.copy();
    await operator.expectService(absent);
    await operator.stop([accepted, absent]);
    accepted.putBack(directory, false);
    operator.around.history.beginEra(new Map(), true);
    await acceptUntilItVotes(operator, accepted, [witness]);
    if (isLaterMember) await operator.change(accepted, { voters: [accepted, absent, later], standbys: [] });
    await operator.ready(operator.members.filter((host) => host !== absent));
    await operator.stop([accepted, ...operator.removed]);
    absent.start();
    await operator.until('node 3 is shut out', () => absent.disk.find(`${DIRECTORY}/given-up.json`) !== undefined);
    await operator.around.world.sleep(2000);
    await operator.start([accepted]);
    await operator.expectService(accepted);
  });
}

scripted('a start with the old members keeps the recovered state', async (operator) => {
  const [, , survivor] = await operator.bootstrap([1, 2, 3]);
  await operator.expectService(survivor);
  const kept = operator.around.history.floors;
  await operator.expectService(survivor);
  await operator.stop(operator.members);
  await survivor.tool(() => forceNewCluster(DIRECTORY));
  operator.around.history.beginEra(kept);
  survivor.start({ members: [1, 2, 3] });
  await operator.until('node 3 is open', () => survivor.node !== undefined);
  await operator.stop([survivor]);
  operator.found([survivor], false);
  await operator.expectService(survivor);
});

scripted(
  'recover takes each shard from the survivor that knows most of it',
  async (operator) => {
    const [one, two] = await operator.bootstrap([1, 2, 3]);
    await operator.stop([one]);
    await operator.expectService(two);
    const kept = operator.around.history.floors;
    await operator.expectService(two);
    await operator.stop(operator.members);
    two.disk.put(`${DIRECTORY}/lock`, undefined);
    one.disk.put(`${ROOT}/other`, two.copy());
    const { shards } = await one.tool(() => forceNewCluster(DIRECTORY, { others: [`${ROOT}/other`] }));
    assert.ok(shards.every(({ from }) => from === 2));
    operator.around.history.beginEra(kept);
    operator.found([one], false);
    await operator.expectService(one);
  },
  { shards: 2 },
);

scripted('recover is refused while a member answers that the directory has not heard of', async (operator) => {
  const [late, two, three] = await operator.bootstrap([1, 2, 3]);
  await operator.stop([late]);
  await operator.change(two, { voters: [two, three, await operator.offer(4)], standbys: [] });
  await operator.stop([two, three]);
  const recover = late.tool(() => forceNewCluster(DIRECTORY, { addresses: { 4: '127.0.0.1:7004' } }));
  assert.match(await recover.then(() => 'recovered', String), /Node 4 answers, .* missed a change/);
});

test('a node that restarts without a majority logs that, and a removed node does not', async () => {
  const [{ trace }] = await expectToPass([1], async (operator) => {
    const [one, two, three] = await operator.bootstrap([1, 2, 3]);
    await operator.change(one, { voters: [one, two], standbys: [] });
    await operator.until('node 3 has left', () => (three.node as Node).links.every(({ state }) => state !== 'up'));
    for (const host of operator.members) host.kill();
    one.start();
    await operator.around.world.sleep(11_000);
  });
  const reporters = trace.flatMap((line) => /Node (\d) cannot reach a majority/.exec(line)?.[1] ?? []);
  assert.equal(reporters, ['1']);
});

test('a node whose workers start slowly reports a missing majority only if its peers are down', async () => {
  for (const hasPeers of [true, false]) {
    const script: Script = async (operator) => {
      const { world } = operator.around;
      const [one] = await operator.bootstrap([1, 2, 3]);
      for (const host of hasPeers ? [one] : operator.members) host.kill();
      const process = one.start();
      const startedAt = world.now + 12_000;
      process.blockedUntil = (thread) => (thread === process.main ? 0 : startedAt);
      await world.sleep(11_000);
      assert.is(one.node, undefined);
      await world.sleep(12_000);
      assert.ok(one.node);
    };
    const [{ trace }] = await expectToPass([1], script, { startTimeoutMs: 30_000 });
    assert.is(trace.filter((line) => line.includes('cannot reach a majority')).length, hasPeers ? 0 : 1);
  }
});

scripted('a majority serves although one of its members missed a change', async (operator) => {
  await operator.bootstrap([1, 2, 3]);
  await EPISODES['missed change'].run(operator);
});

scripted('the only voter serves after a restart while its standby is down', async (operator) => {
  const [voter] = await operator.bootstrap([1]);
  await operator.change(voter, { voters: [voter], standbys: [await operator.offer(2)] });
  await operator.ready();
  await operator.stop(operator.members);
  await operator.expectService(voter);
  await operator.change(voter, { voters: [voter], standbys: [] });
});

scripted('the addition of a dead learner is abandoned in a cluster with a standby', async (operator) => {
  const voters = await operator.bootstrap([1, 2, 3]);
  const standbys = [await operator.offer(4)];
  await operator.change(voters[0], { voters, standbys });
  const learner = await operator.offer(5);
  const isListed = (): boolean => (voters[0].node as Node).status().members.length === 5;
  await operator.until('node 5 is a learner', async () => {
    await operator.request(voters[0], { voters: [...voters, learner], standbys }, 20);
    return isListed();
  });
  learner.kill();
  await operator.change(voters[0], { voters, standbys });
  await operator.ready();
});

scripted(
  'a node is replaced although one of its shards has stopped and it leads the other',
  async (operator) => {
    trouble.groupId = -1;
    const [sick, two, three] = await operator.bootstrap([1, 2, 3]);
    const shards = () => (sick.node as Node).status().shards;
    sick.isFaulty = true;
    Object.assign(trouble, { groupId: 1, replicaIndex: 0 });
    let key = 0;
    await operator.until('shard 1 has stopped at node 1', async () => {
      await two.execute(() => (two.node as Node).propose(`k${key++}`, new Uint8Array(8)).catch(() => {}));
      return shards()[1].role === 'stopped';
    });
    trouble.groupId = -1;
    await operator.until('node 1 leads shard 0', () => shards()[0].role === 'leader');
    await operator.change(two, { voters: [two, three, await operator.offer(4)], standbys: [] });
    await operator.ready();
  },
  { shards: 2, machine: fileURLToPath(new URL('./machines/fragile-machine.js', import.meta.url)) },
);

scripted('restores of a restored cluster do not repeat fencing tokens', async (operator) => {
  const [host] = await operator.bootstrap([1]);
  const { history, world } = operator.around;
  const backUp = async (name: string) => {
    const kept = history.floors;
    await host.execute(() => (host.node as Node).backup(`${ROOT}/${name}`));
    return { name, kept };
  };
  const restoreAndWrite = async ({ name, kept }: Awaited<ReturnType<typeof backUp>>): Promise<void> => {
    await operator.stop([host]);
    await world.sleep(1);
    host.wipe();
    await host.tool(() => restore(`${ROOT}/${name}`, DIRECTORY));
    history.beginEra(kept);
    await operator.expectService(host);
  };
  const first = await backUp('first');
  await restoreAndWrite(first);
  const second = await backUp('second');
  for (const backup of [second, second, first]) await restoreAndWrite(backup);
});

scripted('a removed node keeps its id after another node has taken its index', async (operator) => {
  const [one, two, three] = await operator.bootstrap([1, 2, 3]);
  await operator.stop([three]);
  await operator.change(one, { voters: [one, two], standbys: [] });
  await operator.change(one, { voters: [one, two, await operator.offer(4)], standbys: [] });
  three.start({ members: [1, 2, 3, 4] });
  await operator.until('node 3 knows that it was removed', () => three.node?.status().removed?.includes(3) === true);
});

scripted("a node exits if its worker cannot start, as with another node's log", async (operator) => {
  const [one, two]: Host[] = await operator.bootstrap([1, 2]);
  await operator.stop([one, two]);
  one.disk.put(`${DIRECTORY}/log-0`, two.disk.get(`${DIRECTORY}/log-0`));
  one.start();
  await operator.until('node 1 has exited', () => one.failure !== undefined);
  assert.is(one.failure?.code, 'ERR_SYNOD_DIRECTORY_MISMATCH');
});

test('a backup that begins before an added machine is installed can be restored', async () => {
  const machine = urlOf({ kind: 'store', version: 1, defect: 'none' });
  const script: Script = async (operator) => {
    operator.machine = 'kv';
    const [host] = await operator.bootstrap([1]);
    await host.stop('kill');
    host.machine = machine;
    // A write to this node after the backup would be missing from the restored cluster.
    host.hasClient = false;
    host.start();
    while (host.node === undefined) await operator.around.world.sleep(0.1);
    const { node } = host;
    assert.is(node.status().machine?.isInstalled, false);
    const source = liveBackupSource(node.coordinator);
    while (node.status().machine?.isInstalled === false) await operator.around.world.sleep(1);
    await host.execute(() => writeBackup(takeBackup(source), host.paths.backup));
    const reshard = () => restore(host.paths.backup, `${ROOT}/resharded`, { shards: 5 });
    assert.match(await host.execute(reshard).then(String, String), 'was installed during this backup');
    assert.is((await host.execute(() => restore(host.paths.backup, `${ROOT}/copy`))).machine, '');
    const restored = operator.newHost({ members: [] });
    restored.backup = host.backup;
    await restored.runTool({ name: 'restore' });
    restored.machine = machine;
    operator.found([restored], false);
    await operator.expectService(restored);
  };
  await expectToPass([1], script, { machine });
});

test('removing the last voter with old code switches no shard that still needs its vote', async () => {
  const [old, next] = [1, 2].map((version) => urlOf({ kind: 'store', version, defect: 'none' }));
  const script: Script = async (operator) => {
    const [kept, leaving] = await operator.bootstrap([1, 2]);
    await operator.stop([kept]);
    operator.machine = next;
    kept.machine = next;
    await operator.start([kept]);
    await operator.ready();
    // The old node restarts when only shard 0 has the new members, and must be admitted again.
    void operator.request(kept, { voters: [kept], standbys: [] });
    while (kept.node?.status().members.length !== 1) await operator.around.world.sleep(0.05);
    await leaving.stop('kill');
    await operator.around.world.sleep(1500);
    leaving.start();
    await operator.change(kept, { voters: [kept], standbys: [] });
    await operator.until('version 2 is active', () => kept.node?.status().machine?.activeVersion === 2);
    await operator.expectService(kept);
  };
  // Loading takes real time, so it happens before time becomes virtual.
  await loadHostedMachine(next);
  await expectToPass([3, 6], script, { machine: old, shards: 8 });
});

for (const isRestarted of [false, true])
  test(`a new member with later code does not repeat a migration of ${isRestarted ? 'restarted' : 'running'} peers`, async () => {
    const releases = [0, 1, 3].map((version) => urlOf({ kind: 'plain', version, defect: 'edited migrations' }));
    const script: Script = async (operator) => {
      const [key] = KEYS;
      operator.hasMachine = true;
      const { ledger } = createStage(operator, new Coverage(), new Set(), operator.prng).workloads;
      const [host] = await operator.bootstrap([1]);
      const write = () => operator.until('a command is applied', () => ledger.call(host, key, true));
      const restart = async () => {
        await host.stop('kill');
        host.start();
        await write();
      };
      await write();
      host.machine = releases[1];
      await restart();
      await operator.until('the switch has a snapshot', () => host.node?.status().shards[0].snapshot.taken === 1);
      if (isRestarted) await restart();
      operator.machine = releases[2];
      const added = await operator.offer(2);
      await operator.change(host, { voters: [host, added], standbys: [] });
      // A member's first read can take over a second just after it has joined.
      const options = { timeout: 5000 };
      const read = () => added.perform([{ name: 'read', keys: [key], command: { key, value: '' }, options }]);
      const [{ result }] = await added.execute(read);
      assert.equal((result as Account).versions, [0, 1]);
    };
    // Loading takes real time, so it happens before time becomes virtual.
    for (const release of releases) await loadHostedMachine(release);
    await expectToPass([1], script, { machine: releases[0], shards: 1 });
  });

test('a removed node keeps its own snapshots if a peer offers one from after a switch', async () => {
  const [old, next] = [1, 2].map((version) => urlOf({ kind: 'store', version, defect: 'none' }));
  const script: Script = async (operator) => {
    const { world } = operator.around;
    const [one, two, leaving] = await operator.bootstrap([1, 2, 3]);
    for (const host of [one, two]) {
      await host.stop('close');
      host.machine = next;
      await operator.ready();
    }
    await operator.until('all links are up', () => isLinked(leaving));
    // The node misses its removal and the switch, but keeps its links.
    const { onFrame } = GroupDriver.prototype;
    GroupDriver.prototype.onFrame = function (...frame) {
      if (world.current.process !== leaving.process) onFrame.apply(this, frame);
    };
    try {
      await operator.change(one, { voters: [one, two], standbys: [] });
      await operator.until('the switch has its snapshots', () =>
        [one, two].every(({ node }) => node?.status().machine?.activeVersion === 2),
      );
      await world.sleep(300);
    } finally {
      GroupDriver.prototype.onFrame = onFrame;
    }
    await world.sleep(4000);
    assert.is(leaving.node?.status().shards[0].snapshot.failures, 1);
    await leaving.stop('kill');
    leaving.start();
    await operator.until('node 3 is open', () => leaving.node !== undefined);
  };
  // Loading takes real time, so it happens before time becomes virtual.
  await loadHostedMachine(next);
  await expectToPass([1], script, { machine: old, shards: 1 });
});

test('later code replays an earlier switch from its own log, and runs each step once', async () => {
  const releases = [1, 2, 3].map((version) => urlOf({ kind: 'store', version, defect: 'none' }));
  const script: Script = async (operator) => {
    operator.hasMachine = true;
    const { ledger } = createStage(operator, new Coverage(), new Set(), operator.prng).workloads;
    const [host] = await operator.bootstrap([1]);
    const write = () => operator.until('a command is applied', () => ledger.call(host, KEYS[0], true));
    await write();
    await host.stop('close');
    const snapshots = `${DIRECTORY}/snapshots`;
    const before = host.disk.copy(host.disk.get(snapshots), true);
    host.machine = releases[1];
    await operator.expectService(host);
    await write();
    await operator.around.world.sleep(200);
    await host.stop('kill');
    host.disk.put(snapshots, before);
    host.machine = releases[2];
    await operator.expectService(host);
    await operator.until('version 3 is active', () => host.node?.status().machine?.activeVersion === 3);
    await write();
  };
  // Loading takes real time, so it happens before time becomes virtual.
  for (const release of releases) await loadHostedMachine(release);
  const [{ trace }] = await expectToPass([1], script, { machine: releases[0], shards: 1, snapshotLogBytes: 0 });
  assert.not(trace.some((line) => line.includes('does not start')));
});

test('restarted peers with a versioned machine still serve the log since their previous snapshot', async () => {
  const script: Script = async (operator) => {
    const [late, ...others] = await operator.bootstrap([1, 2, 3]);
    await operator.until('the first switch has its snapshots', () =>
      operator.members.every(({ node }) => node?.status().shards[0].snapshot.taken === 1),
    );
    await late.stop('close');
    await operator.expectService(others[0]);
    await Promise.all(others.map((host) => host.stop('close')));
    for (const host of operator.members) host.start();
    await operator.expectService(late);
    assert.is(late.node?.status().shards[0].snapshot.installed, 0);
  };
  await expectToPass([1], script, { machine: urlOf({ kind: 'plain', version: 1, defect: 'none' }), shards: 1 });
});

for (const machine of ['kv', urlOf({ kind: 'plain', version: 1, defect: 'none' })])
  test(`close ends the calls that wait for a new node's peers (${machine === 'kv' ? 'kv' : 'machine'})`, async () => {
    const script: Script = async (operator) => {
      const host = operator.newHost({ members: [1, 2], bootstrap: true }, 1);
      host.start();
      await operator.until('the node is open', () => host.node !== undefined);
      const node = host.node as Node;
      const outcomes: unknown[] = [];
      await host.execute(() => {
        const [store, options] = [kv(node), { timeout: 60_000 }];
        for (const call of [store.put('{a}b', 'v', options), store.get('{a}b', options), store.count({}, options)])
          call.catch((error: { code: string }) => outcomes.push(error.code));
      });
      await host.stop('close');
      assert.equal(outcomes, new Array(3).fill('ERR_SYNOD_CLOSED'));
    };
    await expectToPass([1], script, { machine });
  });

test('a restored directory still shows its machine once a start has set the state aside', async () => {
  await expectToPass([1], async (operator) => {
    const [host] = await operator.bootstrap([1]);
    await operator.expectService(host);
    assert.ok(await host.backUp());
    const copy = `${ROOT}/copy`;
    await host.execute(() => restore(host.paths.backup, copy));
    await host.execute(() => setStateAside(copy));
    assert.is(await host.execute(() => detectMachine(copy)), 'kv');
  });
});

test.run();
