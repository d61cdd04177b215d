/** Nodes change their shard count through their settings: one script for each promise, and some random stories. */
import { connect } from 'node:net';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { NodeOptions } from '../../../../src/config/index.ts';
import type { Node } from '../../../../src/handles/node.ts';
import { loadHostedMachine } from '../../../../src/machine/hosting/load.ts';
import { type NodeFile, readNodeFile } from '../../../../src/storage/datadir/stored-formats.ts';
import { kv } from '../../../../src/store/open.ts';
import { effort } from '../../../support/effort.ts';
import { interrupt } from '../episodes/episodes.ts';
import { OLD_COPY, onStep, type Request } from '../episodes/reshard-episode.ts';
import { expectToPass } from '../harness/expect.ts';
import { DIRECTORY, type Host, KEYS } from '../harness/host.ts';
import { urlOf } from '../harness/ledger.ts';
import { idsOf, type Operator } from '../harness/operator.ts';
import { type Script, seedsFrom } from '../harness/simulate.ts';
import type { Process } from '../system/world.ts';

await loadHostedMachine(urlOf({ kind: 'plain', version: 2, defect: 'none' }));

const test = suite('sim node resharding');
const REQUEST: Request = { shards: 3, reshard: true };
const machineWith = (defect: string): string =>
  new URL(`../machines/unsplit-machine.js?${defect}`, import.meta.url).href;

function scripted(title: string, script: Script, settings?: NodeOptions, seeds = effort(1, 2)): void {
  test(title, async () => void (await expectToPass(seedsFrom(1, seeds), script, { shards: 2, ...settings })));
}

/** Starts a host with `request`, and returns the lines that it logs. */
function start({ members }: Operator, host: Host, request: Request): string[] {
  const lines: string[] = [];
  host.commandLine = { members: idsOf(members), ...request };
  host.onLog = (text) => void lines.push(text);
  host.start();
  return lines;
}

/** Cuts the power of all members right after a write, and starts them with the request. Returns their logs. */
function ask(operator: Operator, request = REQUEST): string[][] {
  for (const host of operator.members) host.kill(true);
  return operator.members.map((host) => start(operator, host, request));
}

const logs = (operator: Operator, lines: string[], pattern: RegExp): Promise<void> =>
  operator.until(`a node logs ${pattern}`, () => lines.some((line) => pattern.test(line)));

async function expectCount(operator: Operator, shards: number): Promise<void> {
  await operator.ready();
  for (const host of operator.members) {
    assert.is((host.node as Node).status().shards.length, shards);
    await operator.expectService(host);
    const names = [...((host.disk.find(`${DIRECTORY}/snapshots`) ?? new Map()) as Map<string, unknown>).keys()];
    assert.equal(
      names.filter((name) => name.startsWith('reshard')),
      [],
    );
  }
}

/** One node commits, and the others lose power before they learn of that. Then it stops too. It is returned first. */
async function commitAtOne(operator: Operator): Promise<Host[]> {
  const hosts = await operator.bootstrap([1, 2, 3]);
  let order: Host[] = [];
  ask(operator);
  for (const host of hosts)
    onStep(host, 'switch', () => {
      order = [host, ...hosts.filter((other) => other !== host)];
      for (const other of order.slice(1)) other.kill(true);
      onStep(host, 'done', () => host.kill(true));
    });
  await operator.until('all have stopped', () => hosts.every(({ process }) => process === undefined));
  for (const host of hosts) host.onLog = undefined;
  return order;
}

const cutPowerAfterWrite: Script = async (operator) => {
  const [first, , third] = await operator.bootstrap([1, 2, 3]);
  third.kill();
  await operator.expectService(first);
  await first.execute(() => Promise.all(KEYS.map((key) => first.call(key, true))));
  const lines = ask(operator);
  await expectCount(operator, 3);
  assert.not.match(lines.join('\n'), /rolled back|are older/, 'the directories stay trusted');
};

// The write is at risk only if the snapshots overtake the first election, which happens in about one seed of five.
scripted('a write survives that only a majority had voted for when the power failed', cutPowerAfterWrite, {}, 20);

scripted(
  'a node waits without callers, says for whom, and abandons the request when it is removed',
  async (operator) => {
    operator.around.hasEndpoints = true;
    const [first, second, third] = await operator.bootstrap([1, 2, 3]);
    await operator.stop(operator.members);
    const lines = start(operator, first, REQUEST);
    start(operator, second, { shards: 1, reshard: true });
    await logs(operator, lines, /shards: 3 and reshard: true; node 2 asks for 1 shard, node 3 does not answer/);
    start(operator, third, {});
    await logs(operator, lines, /node 3 runs without the request/);
    await operator.expectService(third);
    assert.is(first.node, undefined);
    const refusal = await third.execute(() => connectTo(first.addressOf(1, 'clients')));
    assert.is(refusal, 'ECONNREFUSED');
    await operator.stop([first, second]);
    for (const host of [first, second]) start(operator, host, {});
    await expectCount(operator, 2);
  },
);

async function connectTo(address: string): Promise<string> {
  const [host, port] = address.split(':');
  const socket = connect({ host, port: Number(port) });
  const code = await new Promise<string>((resolve) => {
    socket.once('error', (error: NodeJS.ErrnoException) => resolve(`${error.code}`));
    socket.once('connect', () => resolve('connected'));
  });
  socket.destroy();
  return code;
}

scripted('standbys, removed ids and a later change of members carry over two changes', async (operator) => {
  const [first, second, third] = await operator.bootstrap([1, 2, 3]);
  const standby = await operator.offer(4);
  await operator.change(first, { voters: [first], standbys: [second, standby] });
  await operator.ready();
  await operator.stop([third]);
  for (const shards of [3, 2]) {
    ask(operator, { shards, reshard: true });
    await expectCount(operator, shards);
  }
  assert.equal((standby.node as Node).status().removed, [3]);
  await operator.change(first, { voters: [first, second, await operator.offer(5)], standbys: [] });
  await operator.ready();
  await operator.expectService(second);
});

scripted('a change of members that was under way ends first', async (operator) => {
  const [first, second, third] = await operator.bootstrap([1, 2, 3]);
  const wanted = { voters: [first], standbys: [second, third] };
  const epoch = (): number => (first.node as Node).status().epoch;
  operator.network.latencyMs = 60;
  void operator.request(first, wanted);
  await operator.until('shard 0 has the new members', () => epoch() > 1);
  ask(operator);
  Object.assign(operator, wanted);
  await expectCount(operator, 3);
});

scripted(
  'a version switch that comes with the request ends first',
  async (operator) => {
    const hosts = await operator.bootstrap([1, 2]);
    for (const host of hosts) await host.stop('close');
    for (const host of hosts) host.machine = urlOf({ kind: 'plain', version: 2, defect: 'none' });
    // Members with different options never agree on the switch.
    operator.around.settings.machineOptions = { differs: true };
    const lines = start(operator, hosts[0], REQUEST);
    operator.around.settings.machineOptions = undefined;
    start(operator, hosts[1], REQUEST);
    await logs(operator, lines, /waiting for the switch to version 2/);
    ask(operator);
    await expectCount(operator, 3);
    assert.is(hosts[0].node?.status().machine?.activeVersion, 2);
  },
  { machine: urlOf({ kind: 'plain', version: 1, defect: 'none' }) },
);

const leaveAfterTimersStop: Script = async (operator) => {
  const [voter] = await operator.bootstrap([1]);
  const standby = await operator.offer(2);
  await operator.change(voter, { voters: [voter], standbys: [standby] });
  await operator.ready();
  await voter.execute(() => kv(voter.node as Node).put('brief', '1', { ttlMs: 6000 }));
  ask(operator);
  const snapshots = (): string[] => [
    ...((voter.disk.find(`${DIRECTORY}/snapshots/group-0`) ?? new Map()) as Map<string, unknown>).keys(),
  ];
  (voter.process as Process).beforeWrite = () => {
    if (snapshots().length > 0 && standby.commandLine.reshard === true) {
      standby.kill();
      standby.commandLine = { members: [1, 2] };
    }
  };
  await operator.until('the voter takes a snapshot', () => standby.process === undefined);
  standby.hasClient = false;
  standby.start();
  const exists = () => kv(standby.node as Node).get('brief', { consistency: 'stale' });
  await operator.until(
    'the key expires',
    async () => standby.node !== undefined && (await standby.execute(exists)) === undefined,
  );
  assert.is(voter.node, undefined);
};

// Not every seed lets the member leave while the timers are stopped.
scripted(
  'keys expire again if a member goes back to serving after the timers were stopped',
  leaveAfterTimersStop,
  {},
  2,
);

scripted('a node whose directory fits its settings takes part when another adds a worker', async (operator) => {
  const [first, second] = await operator.bootstrap([1, 2]);
  await operator.stop(operator.members);
  await logs(operator, start(operator, first, { workers: 2, reshard: true }), /node 2 does not answer/);
  start(operator, second, { reshard: true });
  await expectCount(operator, 2);
  assert.equal(
    operator.members.map(({ node }) => node?.status().workers.length),
    [2, 1],
  );
});

for (const fault of ['is killed', 'loses its disk'])
  scripted(`a node that needs no further log takes part again after it ${fault} during the build`, async (operator) => {
    const [first, second, third] = await operator.bootstrap([1, 2, 3]);
    await operator.stop(operator.members);
    const request = { workers: 2, reshard: true };
    start(operator, second, request);
    await logs(operator, start(operator, first, request), /node 3 does not answer/);
    start(operator, third, { reshard: true });
    onStep(third, 'write', () => third.kill());
    await operator.until('the node is killed', () => third.process === undefined);
    if (fault === 'loses its disk') third.wipe();
    third.start({ members: [1, 2, 3], lostReplicas: 'rejoin', reshard: true });
    await expectCount(operator, 2);
    assert.is(first.node?.status().workers.length, 2);
  });

scripted('prepared members wait for one that may have committed, even without the request', async (operator) => {
  const [first, second, third] = await commitAtOne(operator);
  third.wipe();
  third.start({ members: [1, 2, 3], lostReplicas: 'rejoin', ...REQUEST });
  await logs(operator, start(operator, second, {}), new RegExp(`waiting for node ${first.id}, without which`));
  first.start();
  await operator.until('both refuse to start', () => second.failure !== undefined && third.failure !== undefined);
  assert.match(second.failure?.message as string, /was made with 3 shards, not 2/);
  assert.match(third.failure?.message as string, OLD_COPY);
  third.wipe();
  third.start({ members: [1, 2, 3], lostReplicas: 'rejoin', ...REQUEST });
  start(operator, second, REQUEST);
  await expectCount(operator, 3);
});

scripted('a copy of a prepared directory switches to its build, and catches up before it votes', async (operator) => {
  const [first, second, third] = await commitAtOne(operator);
  const copy = third.copy();
  // The directories stay verified, so a majority is enough from the first start on.
  await operator.start([first, second]);
  await operator.expectService(second);
  await operator.start([third]);
  await expectCount(operator, 3);
  await operator.stop([third]);
  third.putBack(copy, false);
  const lines = start(operator, third, REQUEST);
  await expectCount(operator, 3);
  await logs(operator, lines, /is a copy|rolled back/);
});

scripted('prepared members return to the old count if one has not prepared', async (operator) => {
  const [first, second] = await operator.bootstrap([1, 2]);
  ask(operator);
  // The second node has built, and sees the first one's build only after that one has stopped.
  let resume = (): void => {};
  onStep(first, 'prepare', () => {
    first.kill(true);
    resume = interrupt(operator, second, 'pause');
  });
  onStep(second, 'prepare', () => {
    second.kill(true);
    resume = interrupt(operator, first, 'pause');
  });
  await operator.until('one has prepared', () => first.process === undefined || second.process === undefined);
  resume();
  for (const host of [first, second]) host.kill(true);
  const stored = await Promise.all(
    operator.members.map((host) => host.tool(() => readNodeFile(DIRECTORY) as NodeFile)),
  );
  assert.equal(
    stored.map(({ format }) => format).sort(),
    [14, 15],
    'only one directory has the format of a prepared one',
  );
  for (const host of [first, second]) start(operator, host, {});
  await expectCount(operator, 2);
});

scripted('an old volume of the only voter does not serve the old shards', async (operator) => {
  const [voter] = await operator.bootstrap([1]);
  await operator.change(voter, { voters: [voter], standbys: [await operator.offer(2)] });
  await operator.ready();
  const volume = voter.copy();
  ask(operator);
  await expectCount(operator, 3);
  await operator.stop([voter]);
  voter.putBack(volume, true);
  await logs(operator, start(operator, voter, {}), OLD_COPY);
  await operator.around.world.sleep(5000);
  assert.not.ok(await operator.serves(voter));
});

scripted('the power may fail before any write of the switch', async (operator) => {
  const [host] = await operator.bootstrap([1]);
  for (let cutAt = 1, shards = 3; ; cutAt += effort(5, 1), shards = 5 - shards) {
    ask(operator, { shards, reshard: true });
    const { process } = host;
    let isDone = false;
    onStep(host, 'write', () => {
      host.cutPowerAt(cutAt);
      onStep(host, 'done', () => {
        isDone = host.process === process;
      });
    });
    await operator.until('the start ends', () => isDone || host.process !== process);
    if (isDone) return;
    start(operator, host, { shards, reshard: true });
    await expectCount(operator, shards);
  }
});

const REFUSALS = [
  ['lacks exportByKey', 'missing', /has no exportByKey/],
  ['throws at one node', 'throws', /cannot export/],
  ['exports other entries at each node', 'random', /the members built different shards/],
] as const;

for (const [what, defect, cause] of REFUSALS) {
  scripted(
    `if the machine ${what}, every node names the cause and keeps the old count`,
    async (operator) => {
      for (const host of await operator.bootstrap([1, 2, 3])) host.isFaulty = true;
      ask(operator);
      await operator.until('all have refused', () => operator.members.every(({ failure }) => failure !== undefined));
      for (const host of operator.members) {
        assert.is(host.failure?.code, 'ERR_SYNOD_RESHARD');
        assert.match(host.failure?.message as string, cause);
        start(operator, host, {});
      }
      await expectCount(operator, 1);
    },
    { machine: machineWith(defect), shards: 1 },
  );
}

test('random stories survive faults at every step', async () => {
  const results = await expectToPass(seedsFrom(1, effort(2, 8)), { episodes: 1, only: ['resharding nodes'] });
  assert.ok(results.every(({ counts }) => counts['resharding nodes'] === 1));
});

test.run();
