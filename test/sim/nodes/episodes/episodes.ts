/**
 * The episodes about members and their directories. Each starts with all members up and ready, does something that the
 * manual covers, and requires the progress that the manual promises. Clients call every running node meanwhile,
 * including outdated and removed ones.
 */
import { falseIfKilled, type Host } from '../harness/host.ts';
import { idsOf, type Members, type Operator } from '../harness/operator.ts';

const MEMBERS_MAX = 5;
/** An acceptor ignores slots that are further ahead of its watermark than this. */
const WINDOW_SLOTS = 1024;

export interface Episode {
  weight: number;
  isPossible(operator: Operator): boolean;
  run(operator: Operator): Promise<void>;
}

const always = (): boolean => true;
const hasSpareVoter = ({ voters }: Operator): boolean => voters.length >= 3;
const hasRoom = ({ members }: Operator): boolean => members.length < MEMBERS_MAX;

export const EPISODES: Readonly<Record<string, Episode>> = {
  restart: { weight: 1, isPossible: always, run: restart },
  outage: { weight: 2, isPossible: ({ voters, standbys }) => voters.length > 2 || standbys.length > 0, run: outage },
  change: { weight: 5, isPossible: always, run: change },
  'lost disk after growth': { weight: 1, isPossible: ({ voters }) => voters.length === 1, run: lostDiskAfterGrowth },
  'missed change': { weight: 2, isPossible: (one) => hasSpareVoter(one) && hasRoom(one), run: missedChange },
  'abandoned change': { weight: 1, isPossible: hasRoom, run: abandonedChange },
  'removed node returns': {
    weight: 1,
    isPossible: ({ removed, members }) => removed.length > 0 || members.length > 1,
    run: removedNodeReturns,
  },
  'old copy': { weight: 4, isPossible: ({ copies, voters }) => copies.length > 0 && voters.length > 1, run: oldCopy },
  'old volume': { weight: 1, isPossible: ({ members }) => members.length > 1, run: oldVolume },
  'lost disk': { weight: 4, isPossible: hasSpareVoter, run: lostDisk },
  accept: { weight: 2, isPossible: ({ voters }) => voters.length === 3, run: accept },
  'long absence': { weight: 1, isPossible: hasSpareVoter, run: longAbsence },
};

/** Restarts a random subset of the members at once, possibly all of them. */
async function restart(operator: Operator): Promise<void> {
  const { prng, members } = operator;
  const hosts = operator.shuffled(members).slice(prng.range(0, members.length));
  await operator.stop(hosts);
  operator.keepCopy(prng.pick(hosts));
  await operator.idle(500);
  await operator.start(hosts);
}

/** Pauses or isolates a host. Returns the function that ends this. */
export function interrupt({ network, around }: Operator, { id, process }: Host, how: string): () => void {
  around.trace(`${how}: node ${id}`);
  // The links of real processes cannot be cut.
  if (how === 'isolate' && around.createHost === undefined) {
    network.isolated.add(id);
    return () => network.isolated.delete(id);
  }
  if (process !== undefined) around.world.pause(process);
  return () => process && around.world.resume(process);
}

/** Stops, pauses or isolates hosts. Returns the function that brings them back. */
async function takeAway(operator: Operator, hosts: readonly Host[]): Promise<() => Promise<void>> {
  const { prng, around } = operator;
  const ends: (() => void)[] = [];
  for (const host of hosts) {
    const how = prng.pick(['stop', 'stop', 'pause', 'isolate']);
    if (how === 'stop') await operator.stop([host]);
    else ends.push(interrupt(operator, host, how));
  }
  return async () => {
    around.trace(`nodes ${idsOf(hosts)} are back`);
    for (const end of ends) end();
    await operator.start(hosts);
  };
}

/** A leader is cut off while its callers write, and perhaps paused. It returns about when its successor is elected. */
async function deposeLeader(operator: Operator): Promise<void> {
  const { prng, around } = operator;
  const leader = operator.voters.find(({ node }) => node?.status().shards.some(({ role }) => role === 'leader'));
  if (leader === undefined || around.createHost !== undefined) return;
  const ends = [interrupt(operator, leader, 'isolate')];
  await around.world.sleep(prng.range(50, 400));
  if (prng.chance(0.5)) ends.push(interrupt(operator, leader, 'pause'));
  await around.world.sleep(prng.range(300, 1200));
  for (const end of ends) end();
}

/** All standbys and a minority of the voters are away. The rest serves, even after a restart. */
async function outage(operator: Operator): Promise<void> {
  if (operator.voters.length > 2 && operator.prng.chance(0.5)) await deposeLeader(operator);
  const voters = operator.shuffled(operator.voters);
  const away = voters.splice(0, (voters.length - 1) >> 1);
  const bringBack = await takeAway(operator, [...away, ...operator.standbys]);
  if (operator.prng.chance(0.7)) {
    await operator.stop([voters[0]]);
    await operator.start([voters[0]]);
  }
  await operator.expectService(operator.prng.pick(voters));
  await bringBack();
}

const watermarks = ({ node }: Host): number[] => node?.status().shards.map((one) => one.commitWatermark) ?? [];

/** `host` has just reported that it is ready. If it is a voter, it must accept the slots that follow `chosen`. */
function expectWithinWindow({ voters, around }: Operator, host: Host, chosen: readonly number[]): void {
  if (voters.includes(host) && watermarks(host).some((watermark, shard) => watermark + WINDOW_SLOTS < chosen[shard]))
    around.world.fail(`node ${host.id} is ready but cannot vote: it is at slots ${watermarks(host)} of ${chosen}`);
}

/** A voter misses many slots, and perhaps a snapshot. As soon as it reports that it is ready, it must be able to vote. */
async function longAbsence(operator: Operator): Promise<void> {
  const { prng, network } = operator;
  const [absent, writer] = operator.shuffled(operator.voters);
  await operator.stop([absent]);
  const { latencyMs } = network;
  network.latencyMs = 0.2;
  await operator.fill(writer, prng.pick([100, 100, 300, 1.3 * WINDOW_SLOTS]));
  network.latencyMs = prng.pick([latencyMs, 60]);
  const missed = watermarks(writer);
  const isReady = async (): Promise<boolean> =>
    (await absent.node?.ready(100).then(
      () => true,
      () => false,
    )) === true;
  await operator.until(`node ${absent.id} says that it is ready`, () => {
    if (absent.process === undefined) absent.start();
    return absent.node !== undefined && absent.execute(isReady).catch(falseIfKilled);
  });
  expectWithinWindow(operator, absent, missed);
  network.latencyMs = latencyMs;
  await expectVote(operator, absent);
}

/** Draws a random member set that includes `kept`, and starts its new nodes. */
async function drawMembers(operator: Operator, kept: Host): Promise<Members> {
  const { prng } = operator;
  const voters = prng.pick([1, 1, 2, 3, 3, 3, 3, 4]);
  const size = voters + (voters < 4 && prng.chance(0.4) ? 1 : 0);
  const others = operator.shuffled(operator.members.filter((host) => host !== kept && prng.chance(0.8)));
  const hosts = [kept, ...others].slice(0, size);
  while (hosts.length < size) hosts.push(await operator.offer());
  const order = operator.shuffled(hosts);
  return { voters: order.slice(0, voters), standbys: order.slice(voters) };
}

/** Stops the removed nodes, once the members no longer need them. */
async function retire(operator: Operator): Promise<void> {
  await operator.ready();
  await operator.stop(operator.removed);
}

/** Makes a random membership change, during which a member may restart or a connection may be reset. */
async function change(operator: Operator): Promise<void> {
  const { prng } = operator;
  const through = prng.pick(operator.members);
  if (prng.chance(0.5)) operator.keepCopy(through);
  const wanted = await drawMembers(operator, through);
  const others = [...wanted.voters, ...wanted.standbys, ...operator.members].filter((host) => host !== through);
  const disturb = async (): Promise<void> => {
    await operator.idle(700);
    operator.network.resetOne();
    if (others.length === 0 || prng.chance(0.5)) return;
    const victim = [prng.pick(others)];
    operator.count('restart during a change');
    await operator.stop(victim);
    await operator.start(victim);
  };
  await Promise.all([operator.change(through, wanted), disturb()]);
  await retire(operator);
}

/**
 * A voter misses the replacement of another member. Then two other nodes stop, and the remaining majority, which
 * includes that voter and the new member, must serve.
 */
async function missedChange(operator: Operator): Promise<void> {
  const [late, replaced, ...rest] = operator.shuffled(operator.voters);
  const added = await operator.offer();
  const bringBack = await takeAway(operator, [late]);
  await operator.change(rest[0], { voters: [late, added, ...rest], standbys: [] });
  await operator.ready([added, ...rest]);
  await operator.stop([replaced, rest[0], ...operator.removed]);
  await bringBack();
  await operator.expectService(added);
  await operator.start([rest[0]]);
}

/** A new member dies permanently while it catches up. A later membership request must replace the pending one. */
async function abandonedChange(operator: Operator): Promise<void> {
  const { prng, voters, standbys } = operator;
  const through = prng.pick(voters);
  const learner = await operator.offer();
  const isListed = (): boolean => through.node?.status().members.some(({ id }) => id === learner.id) === true;
  // The new member is killed as soon as it is listed, so that it cannot catch up.
  const watch = operator.until(`node ${learner.id} is a learner`, isListed).then(() => learner.kill());
  await operator.until('the change begins', async () => {
    await operator.request(through, { voters: [...voters, learner], standbys }, 30);
    return isListed();
  });
  await watch;
  await operator.until(`node ${through.id} runs`, () => through.node !== undefined);
  const hasVote = through.node?.status().members.some(({ id, votes }) => id === learner.id && votes);
  if (hasVote) learner.start();
  await operator.change(through, { voters, standbys: standbys.filter(() => prng.chance(0.8)) });
  learner.kill();
  await retire(operator);
}

/** A service manager starts a removed node, with its old settings or with shared ones that name every node. */
async function removedNodeReturns(operator: Operator): Promise<void> {
  if (operator.removed.length === 0) {
    const through = operator.prng.pick(operator.voters);
    const leaver = operator.prng.pick(operator.members.filter((one) => one !== through));
    const [voters, standbys] = [operator.voters, operator.standbys].map((hosts) =>
      hosts.filter((one) => one !== leaver),
    );
    await operator.change(through, { voters, standbys });
    await retire(operator);
  }
  const host = operator.prng.pick(operator.removed);
  const members = [...host.commandLine.members, ...idsOf(operator.members)];
  host.start(operator.prng.chance(0.5) ? host.commandLine : { members });
  await operator.idle(2500);
  await operator.expectService(operator.prng.pick(operator.members));
  await operator.stop([host]);
}

/** A member returns with a copy of any age, perhaps from a time when it was the only voter. */
async function oldCopy(operator: Operator): Promise<void> {
  const { host, directory, commandLine } = operator.prng.pick(operator.copies);
  const chosen = watermarks(host);
  await operator.stop([host]);
  host.putBack(directory, false);
  host.start(operator.prng.chance(0.6) ? commandLine : { members: idsOf(operator.members) });
  await operator.ready([host]);
  expectWithinWindow(operator, host, chosen);
  await expectVote(operator, host);
}

/**
 * Rolls a member's volume back to before its last start. The other members have seen that start, so they can detect the
 * rollback.
 */
async function oldVolume(operator: Operator): Promise<void> {
  const host = operator.prng.pick(operator.voters.length > 1 ? operator.members : operator.standbys);
  const directory = host.copy();
  await operator.stop([host]);
  await operator.start([host]);
  await operator.ready();
  await operator.expectService(host);
  await operator.until('all links are up', () => host.node?.links.every(({ state }) => state === 'up') === true);
  await operator.stop([host]);
  host.putBack(directory, true);
  host.start();
  await operator.expectService(host);
}

/** Requires that the cluster serves while it needs the vote of `host`. */
export async function expectVote(operator: Operator, host: Host): Promise<void> {
  const others = operator.shuffled(operator.voters.filter((other) => other !== host));
  const away = others.slice(0, (operator.voters.length - 1) >> 1);
  await operator.ready();
  await operator.stop(away);
  await operator.expectService(host);
  await operator.start(away);
}

/** A member loses its disk. It may have been the only voter once, and may start before the others. */
async function lostDisk(operator: Operator): Promise<void> {
  const { prng, members } = operator;
  const former = members.find((member) => operator.soleVoters.has(member));
  const host = former !== undefined && prng.chance(0.8) ? former : prng.pick(members);
  const chosen = watermarks(host);
  if (prng.chance(0.2)) {
    operator.count('rejoin before the others');
    await operator.stop(members);
  }
  // On a slow network, ticks pass while the node replays epochs that are over.
  const { latencyMs } = operator.network;
  operator.network.latencyMs = prng.pick([latencyMs, 60]);
  await operator.rejoin(host);
  await operator.idle(300);
  await operator.start(members);
  await operator.ready([host]);
  expectWithinWindow(operator, host, chosen);
  operator.network.latencyMs = latencyMs;
  await expectVote(operator, host);
}

/** The only voter writes more slots than one catch-up request covers, gets two more voters, and may lose its disk. */
async function lostDiskAfterGrowth(operator: Operator): Promise<void> {
  const [voter] = operator.voters;
  const standbys = [...operator.standbys];
  while (standbys.length < 2) standbys.push(await operator.offer());
  await operator.change(voter, { voters: [voter], standbys });
  await operator.fill(voter, operator.prng.range(50, 200));
  await operator.change(voter, { voters: [voter, ...standbys], standbys: [] });
  await operator.ready();
  await lostDisk(operator);
}

/**
 * Runs `synod accept` on an old copy while the only voter with the latest writes is absent. That voter then returns
 * while the accepted node is down, and meets either a member that saw the decision or one that was added later.
 */
async function accept(operator: Operator): Promise<void> {
  const { prng, around, standbys } = operator;
  const [accepted, witness, absent] = operator.shuffled(operator.voters);
  const older = operator.copies.find(({ host, voters }) => host === accepted && voters >= 3);
  const kept = await operator.catchUp(witness);
  await operator.stop([witness, ...standbys.filter(() => prng.chance(0.5))]);
  if (prng.chance(0.5)) await operator.stop([accepted]);
  const directory = older?.directory ?? accepted.copy();
  await operator.start([accepted]);
  await operator.expectService(absent);
  await operator.expectService(absent);
  await operator.stop([accepted, absent, ...standbys]);
  accepted.putBack(directory, false);
  operator.timeline.lose(kept, 'rollback');
  operator.copies = [];
  await acceptUntilItVotes(operator, accepted, [witness, ...standbys]);
  // A standby that was down for too long has been excluded.
  for (const standby of standbys) await operator.rejoin(standby);
  if (standbys.length === 0 && prng.chance(0.5)) {
    operator.count('member added after accept');
    await operator.change(accepted, { voters: [accepted, absent, await operator.offer()], standbys });
    await operator.ready(operator.members.filter((host) => host !== absent));
    await operator.stop(operator.removed);
  }
  await operator.stop([accepted]);
  absent.start({ members: idsOf(operator.members) });
  await around.world.sleep(2500);
  await operator.start([accepted]);
  await operator.rejoin(absent);
}

/** Runs `synod accept` and waits until the node serves. */
export async function acceptUntilItVotes(operator: Operator, accepted: Host, others: readonly Host[]): Promise<void> {
  await operator.runTool(accepted, { name: 'accept' });
  await operator.start([accepted, ...others]);
  await operator.until('the accepted node has a leader', async () => {
    const shards = accepted.node?.status().shards ?? [];
    // A copy from before a change rightly refuses to start if its settings name no running member that could confirm it.
    const namesNoPeer = others.every(({ id }) => !accepted.commandLine.members.includes(id));
    const isRefused = accepted.failure?.code === 'ERR_SYNOD_DIRECTORY_MISMATCH';
    if (isRefused && namesNoPeer) accepted.commandLine = { members: idsOf(operator.members) };
    if (accepted.process === undefined) accepted.start();
    return shards.some(({ leader }) => leader > 0) && accepted.node?.status().withoutVote?.length === 0;
  });
  await operator.expectService(accepted);
}
