/**
 * Rollbacks, `synod accept` and restores in the node simulator. These histories lose or fork acknowledged writes on
 * purpose, so the checked clients are off, and each script states what every node may answer for one key.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { forceNewCluster } from '../../../../src/backup/force-new-cluster.ts';
import { restore } from '../../../../src/backup/restore.ts';
import type { SynodError } from '../../../../src/base/errors.ts';
import type { NodeOptions } from '../../../../src/config/index.ts';
import type { Node } from '../../../../src/handles/node.ts';
import { acceptDirectory } from '../../../../src/storage/datadir/accept.ts';
import { kv } from '../../../../src/store/open.ts';
import { effort } from '../../../support/effort.ts';
import { interrupt } from '../episodes/episodes.ts';
import { expectToPass } from '../harness/expect.ts';
import { DIRECTORY, type Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { type Script, seedsFrom } from '../harness/simulate.ts';
import { type Entry, ROOT } from '../system/disk.ts';
import type { Process } from '../system/world.ts';

const test = suite('sim node forks');

function scripted(title: string, script: Script, settings?: NodeOptions): void {
  test(title, async () => {
    await expectToPass(seedsFrom(1, effort(1, 3)), script, { shards: 1, snapshotLogBytes: 0, ...settings });
  });
}

/** Returns the value of the key at `host`, or the code of the error. */
function read(host: Host, consistency: 'linearizable' | 'stale' = 'linearizable'): Promise<string> {
  const { node } = host;
  if (node === undefined) return Promise.resolve('down');
  return host
    .execute(() => kv(node).get('owner', { timeout: 1000, consistency }))
    .then(
      (entry) => entry?.value ?? 'nothing',
      ({ code }: SynodError) => code,
    );
}

function write(operator: Operator, host: Host, value: string): Promise<void> {
  return operator.until(`node ${host.id} takes ${value}`, () => {
    const { node } = host;
    return (
      node !== undefined &&
      host.execute(() => kv(node).put('owner', value, { timeout: 1000 })).then(Boolean, () => false)
    );
  });
}

async function expectValue(operator: Operator, hosts: readonly Host[], value: string): Promise<void> {
  for (const host of hosts) {
    let answer = '';
    await operator.until(`node ${host.id} answers`, async () => {
      answer = await read(host);
      return !/^(ERR_|down)/.test(answer);
    });
    assert.is(answer, value);
  }
}

async function takeSnapshot(operator: Operator, host: Host): Promise<void> {
  const node = host.node as Node;
  await host.execute(() => node.snapshot(0));
  await operator.until('a snapshot is taken', () => node.status().shards[0].snapshot.taken > 0);
}

const close = (...hosts: Host[]): Promise<unknown> => Promise.all(hosts.map((host) => host.stop('close')));

function start(...hosts: Host[]): void {
  for (const host of hosts) host.start();
}

/** Starts voters and standbys with the ids from 1 on, writes 'before', and closes all nodes. */
async function prepare(operator: Operator, voterCount: number, standbyCount = 0): Promise<Host[]> {
  const voters = await operator.bootstrap(seedsFrom(1, voterCount));
  const standbys: Host[] = [];
  for (const id of seedsFrom(voterCount + 1, standbyCount)) standbys.push(await operator.offer(id));
  if (standbyCount > 0) await operator.change(voters[0], { voters, standbys });
  await operator.ready();
  await write(operator, voters[0], 'before');
  const hosts = operator.members;
  await expectValue(operator, hosts, 'before');
  await close(...hosts);
  for (const host of hosts)
    Object.assign(host, { hasClient: false, commandLine: { members: seedsFrom(1, hosts.length) } });
  return hosts;
}

/** Nodes 1 and 2 acknowledge 'first'. Node 1 is rolled back unseen, and acknowledges 'second' with node 3. */
async function fork(operator: Operator, firstWrites: number, secondWrites: number): Promise<Host[]> {
  const [one, two, three] = await prepare(operator, 3);
  const volume = one.copy();
  start(one, two);
  for (let n = 0; n < firstWrites; n++) await write(operator, one, 'first');
  await expectValue(operator, [two], 'first');
  // Otherwise node 2 might recover the writes as mere votes, which a later leader replaces without a fork.
  await takeSnapshot(operator, two);
  await close(one, two);
  one.putBack(volume, true);
  start(one, three);
  for (let n = 0; n < secondWrites; n++) await write(operator, one, 'second');
  await expectValue(operator, [three], 'second');
  for (const host of [one, two, three]) host.isFaulty = true;
  return [one, two, three];
}

async function expectForked(operator: Operator, host: Host): Promise<void> {
  await operator.until(`node ${host.id} stops`, async () => {
    const answer = await read(host);
    assert.match(answer, /^(ERR_|down)/, `node ${host.id} answered ${answer}`);
    return answer === 'ERR_SYNOD_FORKED';
  });
  assert.is(await read(host, 'stale'), 'ERR_SYNOD_FORKED');
}

for (const [length, firstWrites, secondWrites] of [
  ['shorter', 3, 10],
  ['as long', 3, 3],
  ['longer', 12, 1],
] as const)
  scripted(`a witness that returns late with a log that is ${length} stops`, async (operator) => {
    const [, two] = await fork(operator, firstWrites, secondWrites);
    two.start();
    await expectForked(operator, two);
  });

scripted('a fork that no stamp reveals is found across snapshots, and the majority keeps serving', async (operator) => {
  const [one, two, three] = await fork(operator, 2, 6);
  // Node 2 forgets the stamps of its peers, so that only the logs show the fork.
  const path = `${DIRECTORY}/node.json`;
  await two.tool(() => writeFileSync(path, JSON.stringify({ ...JSON.parse(readFileSync(path, 'utf8')), peers: {} })));
  for (const host of [one, three]) await takeSnapshot(operator, host);
  await close(one, three);
  start(one, three);
  await write(operator, one, 'second');
  for (const _run of [1, 2]) {
    two.start();
    await expectForked(operator, two);
    await write(operator, three, 'second');
    await close(two);
  }
  await operator.rejoin(two);
  await operator.ready();
  await expectValue(operator, [one, two, three], 'second');
});

const accept = (host: Host, without?: number[]) => host.tool(() => acceptDirectory(DIRECTORY, { without }));
const isExcluded = ({ disk }: Host): boolean => disk.find(`${DIRECTORY}/given-up.json`) !== undefined;

scripted('every member names a fork in its headline, and none does after the repair', async (operator) => {
  const hosts = await fork(operator, 3, 3);
  const [one, two] = hosts;
  const expectHeadlines = async (pattern: RegExp): Promise<void> => {
    for (const host of hosts)
      await operator.until(`node ${host.id} says ${pattern}`, async () => {
        const overview = (await host.execute(() => host.node?.assess?.())) as { title: string } | undefined;
        return pattern.test(overview?.title ?? '');
      });
  };
  two.start();
  await operator.until('a running member shows the mismatch', () =>
    hosts.some(({ node }) => node?.status().shards[0].isForked),
  );
  await expectForked(operator, two);
  await expectHeadlines(new RegExp(`node ${two.id} has stopped because the histories differ`));
  await close(one, two);
  await accept(one, [2]);
  one.start();
  await operator.rejoin(two);
  await expectHeadlines(/^Serving$/);
});

scripted('the runbook for differing histories restores service', async (operator) => {
  const [one, two, three] = await fork(operator, 3, 3);
  two.start();
  await expectForked(operator, two);
  await close(one, two);
  await accept(one, [2]);
  one.start();
  await operator.rejoin(two);
  await operator.ready();
  await expectValue(operator, [one, two, three], 'second');
});

scripted('a standby that learned abandoned writes from a third member stays excluded', async (operator) => {
  const [one, two, three, standby] = await prepare(operator, 3, 1);
  const copy = one.copy();
  start(one, two);
  await write(operator, one, 'first');
  await expectValue(operator, [two], 'first');
  one.kill();
  standby.start();
  await operator.until('the standby has the write', async () => (await read(standby, 'stale')) === 'first');
  await close(two, standby);
  one.putBack(copy, false);
  await accept(one);
  start(three, one);
  await write(operator, one, 'second');
  standby.start();
  await operator.until('the standby is excluded', () => isExcluded(standby));
  assert.match(await read(standby), /^ERR_/);
});

for (const without of [undefined, [2]])
  scripted(`accept catches up from a running standby instead of excluding it (names: ${without})`, async (operator) => {
    const [one, two, three, standby] = await prepare(operator, 3, 1);
    const copy = one.copy();
    start(one, two, standby);
    for (const _write of [1, 2, 3]) await write(operator, one, 'first');
    await expectValue(operator, [standby], 'first');
    await close(one, two);
    one.putBack(copy, false);
    await accept(one, without);
    start(three, one);
    await expectValue(operator, [one, three, standby], 'first');
    assert.not(isExcluded(standby));
  });

/** Voters 1 and 2 return to copies from before a write that only the standby still holds. All voters start. */
async function rollBackMajority(operator: Operator): Promise<Host[]> {
  const hosts = await prepare(operator, 3, 1);
  const [one, two, three, standby] = hosts;
  const copies = [one.copy(), two.copy()];
  start(one, two, standby);
  await write(operator, one, 'first');
  await expectValue(operator, [standby], 'first');
  await takeSnapshot(operator, standby);
  await close(one, two, standby);
  for (const [at, copy] of copies.entries()) hosts[at].putBack(copy, false);
  start(three, one, two);
  await operator.around.world.sleep(7000);
  for (const host of [one, two, three]) assert.match(await read(host), /^ERR_/);
  await close(one, two);
  return hosts;
}

scripted('a majority on old copies waits for an absent standby, and continues from its data', async (operator) => {
  const hosts = await rollBackMajority(operator);
  const [one, two, , standby] = hosts;
  for (const host of [one, two]) await accept(host);
  start(standby, one, two);
  await expectValue(operator, hosts, 'first');
});

scripted('a majority on old copies continues without a standby that accept has excluded', async (operator) => {
  const [one, two, three, standby] = await rollBackMajority(operator);
  for (const host of [one, two]) await accept(host, [standby.id]);
  start(one, two);
  await write(operator, three, 'second');
  standby.start();
  await operator.until('the standby is excluded', () => isExcluded(standby));
  await expectValue(operator, [one, two, three], 'second');
});

scripted('voters that were all moved serve once their standby has started', async (operator) => {
  const hosts = await prepare(operator, 3, 1);
  for (const host of hosts) host.putBack(host.copy(), false);
  start(...hosts.slice(0, 3));
  await operator.around.world.sleep(7000);
  assert.match(await read(hosts[0]), /^ERR_/);
  hosts[3].start();
  await expectValue(operator, hosts, 'before');
});

scripted('copies that have excluded a standby wait for it, because it may have rejoined since', async (operator) => {
  const hosts = await prepare(operator, 3, 1);
  const voters = hosts.slice(0, 3);
  const restore = async (copies: Entry[], isAccepted: boolean): Promise<void> => {
    await close(...hosts);
    for (const [at, host] of voters.entries()) host.putBack(copies[at], false);
    if (isAccepted) for (const host of voters) await accept(host, [4]);
    start(...voters);
  };
  await restore(
    voters.map((host) => host.copy()),
    true,
  );
  await write(operator, voters[0], 'first');
  await operator.ready(voters);
  await expectValue(operator, voters, 'first');
  const copies = voters.map((host) => host.copy());
  await operator.rejoin(hosts[3]);
  await write(operator, voters[0], 'second');
  await restore(copies, false);
  await operator.around.world.sleep(7000);
  for (const host of voters) assert.match(await read(host), /^ERR_/);
  await restore(copies, true);
  await expectValue(operator, voters, 'first');
});

scripted('one of two voters is moved, and votes although the standby is down', async (operator) => {
  const [one, two] = await prepare(operator, 2, 1);
  one.putBack(one.copy(), false);
  start(one, two);
  await write(operator, one, 'first');
  await expectValue(operator, [two], 'first');
});

/** Standby 2 misses the writes of the only voter, whose directory is then replaced by a copy from before them. */
async function rollBackSoleVoter(operator: Operator): Promise<Host[]> {
  const [voter, behind, ahead] = await prepare(operator, 1, 2);
  const copy = voter.copy();
  start(voter, ahead);
  for (let n = 0; n < 100; n++) await write(operator, voter, 'early');
  await write(operator, voter, 'first');
  await expectValue(operator, [ahead], 'first');
  await takeSnapshot(operator, ahead);
  await close(voter, ahead);
  voter.putBack(copy, false);
  return [voter, behind, ahead];
}

function awaitProof(operator: Operator, voter: Host): Promise<void> {
  const stamp = (): { witnesses: number[] } => JSON.parse(readFileSync(`${DIRECTORY}/stamp.json`, 'utf8'));
  return operator.until(
    'the rollback is proven',
    () => voter.node !== undefined && voter.execute(() => stamp().witnesses.includes(3)),
  );
}

scripted(
  'a sole voter on an old copy waits for the standby that is ahead, however slow that one is',
  async (operator) => {
    const hosts = await rollBackSoleVoter(operator);
    const [voter, , ahead] = hosts;
    const { world } = operator.around;
    start(...hosts);
    await awaitProof(operator, voter);
    world.pause(ahead.process as Process);
    await world.sleep(8000);
    world.resume(ahead.process as Process);
    await expectValue(operator, hosts, 'first');
  },
);

scripted(
  'a sole voter keeps waiting for the standby that proved its rollback, also after a restart',
  async (operator) => {
    const [voter, behind, ahead] = await rollBackSoleVoter(operator);
    start(voter, ahead);
    await awaitProof(operator, voter);
    for (const host of [voter, ahead]) host.kill();
    start(voter, behind);
    await operator.around.world.sleep(8000);
    assert.match(await read(voter), /^ERR_/);
    ahead.start();
    await expectValue(operator, [voter, behind], 'first');
  },
);

scripted(
  'a sole voter that served from a copy stops if a standby proves that during a later start',
  async (operator) => {
    const [voter, behind, ahead] = await rollBackSoleVoter(operator);
    start(voter, behind);
    await write(operator, voter, 'second');
    await operator.around.world.sleep(1000);
    await close(voter);
    // The standbys now have different histories, which they may notice and report.
    for (const standby of [behind, ahead]) standby.isFaulty = true;
    start(voter, ahead);
    await operator.until('the voter has stopped', () => isExcluded(voter));
    assert.match(await read(voter), /^ERR_/);
  },
);

scripted('a sole voter on a copy waits for its standbys, until accept names all that are gone', async (operator) => {
  const [voter] = await rollBackSoleVoter(operator);
  for (const without of [[2], [2, 3]]) {
    voter.start();
    await operator.around.world.sleep(7000);
    assert.match(await read(voter), /^ERR_/);
    await close(voter);
    await accept(voter, without);
  }
  voter.start();
  await expectValue(operator, [voter], 'before');
});

for (const without of [undefined, [5], [4, 5]])
  scripted(
    `accept excludes only the voter that is gone, although another is late (names: ${without})`,
    async (operator) => {
      const [one, two, three, four, five] = await prepare(operator, 5);
      one.putBack(one.copy(), false);
      start(two, three);
      for (const _run of [1, 2]) await accept(one, without);
      one.start();
      await operator.around.world.sleep(without?.length === 1 ? 12_000 : 3000);
      four.start();
      await operator.ready([one, two, three, four]);
      await close(two);
      await write(operator, four, 'first');
      five.start();
      await operator.until('node 5 is excluded', () => isExcluded(five));
      assert.not([two, three, four].some(isExcluded));
    },
  );

for (const runs of [1, 2])
  scripted(`two rolled-back voters continue from the third after ${runs} runs of accept`, async (operator) => {
    const hosts = await prepare(operator, 3);
    const [one, two, three] = hosts;
    const volumes = [one.copy(), two.copy()];
    start(...hosts);
    await write(operator, one, 'first');
    await expectValue(operator, hosts, 'first');
    await close(one, two);
    for (const [at, host] of [one, two].entries()) host.putBack(volumes[at], true);
    start(one, two);
    await operator.around.world.sleep(3000);
    await close(...hosts);
    for (const host of [one, two]) assert.ok((await accept(host))[0].needsAll);
    if (runs === 2) for (const host of [one, two]) await accept(host);
    start(one, two);
    await operator.around.world.sleep(1500);
    three.start();
    await expectValue(operator, hosts, 'first');
  });

scripted(
  'an accepted copy and a voter serve while the third member rejoins with an empty directory',
  async (operator) => {
    const hosts = await prepare(operator, 3);
    const [one, two, three] = hosts;
    one.putBack(one.copy(), false);
    await accept(one);
    two.start();
    three.wipe();
    three.start({ members: [1, 2, 3], lostReplicas: 'rejoin' });
    await operator.until('node 3 is open', () => three.node !== undefined);
    one.start();
    await operator.ready();
    await expectValue(operator, hosts, 'before');
  },
);

/** Restores a backup of a single node at three new nodes. */
async function restoreThree(operator: Operator): Promise<Host[]> {
  const [source] = await prepare(operator, 1);
  const backup = `${ROOT}/backup`;
  source.start();
  await operator.ready();
  await source.execute(() => (source.node as Node).backup(backup));
  await close(source);
  const hosts = [2, 3, 4].map((id) => operator.newHost({ members: [2, 3, 4], lostReplicas: 'rejoin' }, id));
  for (const host of hosts) {
    host.hasClient = false;
    host.disk.put(backup, source.disk.get(backup));
    await host.tool(() => restore(backup, DIRECTORY));
  }
  return hosts;
}

scripted("a restored cluster starts with lostReplicas: 'rejoin', and a recovered node with join", async (operator) => {
  const hosts = await restoreThree(operator);
  start(...hosts);
  await expectValue(operator, hosts, 'before');
  await close(...hosts);
  const [survivor] = hosts;
  await survivor.tool(() => forceNewCluster(DIRECTORY));
  survivor.start({ members: [survivor.id], join: true });
  await expectValue(operator, [survivor], 'before');
});

scripted('a restored node starts alone if it met another, but the one with the state never came', async (operator) => {
  const [, three, four] = await restoreThree(operator);
  start(three, four);
  await operator.until('they are linked', () => three.node?.links.some(({ state }) => state === 'up') === true);
  await close(three, four);
  assert.match(await accept(three).then(String, String), /only itself in --members/);
  three.start({ members: [three.id] });
  await expectValue(operator, [three], 'before');
});

scripted("with bootstrap and lostReplicas: 'rejoin', a cluster starts and a wiped node rejoins", async (operator) => {
  const commandLine = { members: [1, 2, 3], bootstrap: true, lostReplicas: 'rejoin' } as const;
  const hosts = commandLine.members.map((id) => operator.newHost(commandLine, id));
  operator.voters = hosts;
  for (const host of hosts) {
    host.start();
    await operator.around.world.sleep(1500);
  }
  await write(operator, hosts[0], 'first');
  await operator.ready();
  await close(hosts[0]);
  hosts[0].wipe();
  await operator.ready();
  await expectValue(operator, hosts, 'first');
});

scripted('a promoted standby counts as ready only once it knows that it votes', async (operator) => {
  const hosts = await prepare(operator, 1, 2);
  const [one, two, three] = hosts;
  start(...hosts);
  await expectValue(operator, hosts, 'before');
  await operator.ready();
  const resume = interrupt(operator, three, 'pause');
  await operator.change(one, { voters: hosts, standbys: [] });
  const votes = (): boolean | undefined => three.node?.status().members.find(({ id }) => id === three.id)?.votes;
  assert.is(votes(), false);
  const [votesWhenReady] = await Promise.all([
    operator.ready().then(votes),
    operator.around.world.sleep(300).then(resume),
  ]);
  assert.is(votesWhenReady, true);
  await operator.rejoin(two);
  await operator.ready();
  await expectValue(operator, hosts, 'before');
});

scripted('an exclusion that only an excluded standby remembers still holds, and recover helps', async (operator) => {
  const [one, two, three, standby] = await prepare(operator, 3, 1);
  const copies = [two.copy(), three.copy()];
  two.putBack(copies[0], false);
  await accept(two, [1]);
  start(three, standby, two);
  await write(operator, two, 'first');
  await operator.until(
    'the standby has the exclusion',
    () => standby.disk.find(`${DIRECTORY}/absent.json`) !== undefined,
  );
  await close(two, three, standby);
  for (const [at, host] of [two, three].entries()) host.putBack(copies[at], false);
  await accept(two, [3, 4]);
  start(one, two);
  await write(operator, two, 'second');
  standby.start();
  await operator.until('both exclusions hold', () => [one, standby].every(isExcluded));
  assert.match(await read(two), /^ERR_/);
  await close(one, two, standby);
  await two.tool(() => forceNewCluster(DIRECTORY));
  two.start({ members: [two.id] });
  await expectValue(operator, [two], 'second');
});

test.run();
