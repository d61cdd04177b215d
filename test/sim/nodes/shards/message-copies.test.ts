/** Backups, resharding and recoveries of nodes whose messages never rest (token-machine.ts). */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { forceNewCluster } from '../../../../src/backup/force-new-cluster.ts';
import { backupStopped } from '../../../../src/backup/offline-source.ts';
import { type Restored, restore } from '../../../../src/backup/restore.ts';
import { writeBackup } from '../../../../src/backup/writer.ts';
import type { MessageLoss } from '../../../../src/capture/message-channels.ts';
import type { Node } from '../../../../src/handles/node.ts';
import { effort } from '../../../support/effort.ts';
import { expectToPass } from '../harness/expect.ts';
import { DIRECTORY, type Host, KEYS } from '../harness/host.ts';
import { idsOf, type Operator } from '../harness/operator.ts';
import { startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';
import type { Station, TokenCommand } from '../machines/token-machine.ts';

const test = suite('sim nodes: copies of messages');
const machine = new URL('../machines/token-machine.js', import.meta.url).href;
const TOKENS_PER_KEY = 4;

interface Ring {
  propose(key: string, command: TokenCommand, options: object): Promise<Station>;
  read(key: string, query: null, options: object): Promise<Station>;
}

const sum = (numbers: number[]): number => numbers.reduce((total, number) => total + number, 0);

function atEachKey(host: Host, call: (ring: Ring, key: string) => Promise<Station>): Promise<Station[]> {
  return host.execute(() => Promise.all(KEYS.map((key) => call(host.node as unknown as Ring, key))));
}

const tell = (host: Host, command: TokenCommand) =>
  atEachKey(host, (ring, key) => ring.propose(key, command, { timeout: 10_000 }));
const stations = (host: Host) => atEachKey(host, (ring, key) => ring.read(key, null, { timeout: 10_000 }));

const counted = ({ node }: Host, name: 'pending' | 'lost' | 'orphaned'): number =>
  sum((node as Node).status().shards.map(({ messages }) => messages?.[name] ?? 0));

/** The names of the snapshot files of shard 0, including unfinished ones. */
const snapshotsAt = ({ disk }: Host): string =>
  [...((disk.find(`${DIRECTORY}/snapshots/group-0`) ?? new Map()) as Map<string, unknown>).keys()].join();

function scripted(title: string, voters: number, script: (operator: Operator, hosts: Host[]) => Promise<void>): void {
  test(title, async () => {
    const play = async (operator: Operator): Promise<void> => {
      operator.network.latencyMs = 15;
      const hosts = await startVoters(operator, voters);
      await tell(hosts[0], { create: TOKENS_PER_KEY });
      await expectMovement(operator, hosts[0]);
      await script(operator, hosts);
    };
    await expectToPass(seedsFrom(1, effort(1, 3)), play, { shards: 3, machine, snapshotLogBytes: 0 });
  });
}

/** Resolves with the virtual milliseconds that it took for every key to receive a token. */
async function expectMovement(operator: Operator, host: Host): Promise<number> {
  const { world } = operator.around;
  const [began, before] = [world.now, await stations(host)];
  await operator.until('the tokens move', async () =>
    (await stations(host)).every(({ received }, at) => received > before[at].received),
  );
  return world.now - began;
}

/** Stops the ring, and resolves with its stations once no token is on its way. */
async function stopRing(operator: Operator, host: Host): Promise<Station[]> {
  await tell(host, { isClosed: true });
  await operator.around.world.sleep(200);
  await operator.until('all messages have arrived', () => counted(host, 'pending') === 0);
  return stations(host);
}

async function expectEveryToken(operator: Operator, shards: number): Promise<void> {
  const [host] = operator.members;
  assert.is((host.node as Node).status().shards.length, shards);
  await expectMovement(operator, host);
  const ring = await stopRing(operator, host);
  const found = { tokens: sum(ring.map(({ kept }) => kept)), gaps: sum(ring.map(({ gaps }) => gaps)) };
  assert.equal(found, { tokens: KEYS.length * TOKENS_PER_KEY, gaps: 0 });
  assert.is(counted(host, 'lost') + counted(host, 'orphaned'), 0);
}

async function startAlone(operator: Operator, host: Host, shards: number): Promise<void> {
  operator.around.settings.shards = shards;
  operator.found([host], false);
  host.start();
  await operator.ready();
}

/** Replaces the cluster by one node that starts from the backup of `source`. */
async function restoreFrom(operator: Operator, source: Host, shards: number): Promise<[Host, Restored]> {
  for (const member of operator.members) member.kill();
  const host = Object.assign(operator.newHost({ members: [] }), { hasClient: false, backup: source.backup });
  const restored = await host.tool(() => restore(host.paths.backup, DIRECTORY, { shards }));
  await startAlone(operator, host, shards);
  return [host, restored];
}

scripted('B1: a backup has every token once, and its hold ends with it', 3, async (operator, [, source]) => {
  assert.ok(await source.backUp());
  assert.ok((await expectMovement(operator, source)) < 2000);
  for (const shards of [3, 2]) {
    const [host, { messageLosses }] = await restoreFrom(operator, source, shards);
    assert.is(messageLosses, undefined);
    assert.ok((await expectMovement(operator, host)) < 2000);
    await expectEveryToken(operator, shards);
  }
});

scripted('B1: a reader that stalls delays no message', 3, async (operator, [source]) => {
  const parts = await source.execute(async () => {
    const all = (source.node as Node).backupParts();
    for (let i = 0; i < 2; i++) await all.next();
    return { all };
  });
  assert.ok((await expectMovement(operator, source)) < 2000);
  await source.execute(() => parts.all.return(undefined));
});

scripted('B1: the hold of a backup whose node has died expires', 3, async (operator, [source, other]) => {
  const { world } = operator.around;
  const before = snapshotsAt(source);
  void source.backUp();
  // The first snapshot is begun only after all shards are held.
  while (snapshotsAt(source) === before) await world.sleep(1);
  source.kill();
  source.start();
  await operator.ready();
  assert.ok((await expectMovement(operator, other)) > 2000);
  await expectEveryToken(operator, 3);
});

scripted('messages move after a restart from snapshots, although a member stays down', 3, async (operator, hosts) => {
  await stopRing(operator, hosts[0]);
  await Promise.all(hosts.map((host) => host.stop('close')));
  for (const host of hosts.slice(1)) host.start();
  await operator.ready(hosts.slice(1));
  await tell(hosts[1], { isClosed: false });
  await expectMovement(operator, hosts[1]);
  assert.ok(await hosts[1].backUp());
});

for (const [reshard, shards] of [
  [true, 2],
  ['rolling', 5],
] as const)
  scripted(`B2: nodes with reshard: ${reshard} keep every token and its order`, 3, async (operator, hosts) => {
    if (reshard === true) for (const host of hosts) host.kill(true);
    for (const host of hosts) {
      if (reshard === 'rolling') await operator.ready().then(() => host.stop('close'));
      host.start({ members: idsOf(hosts), shards, reshard });
    }
    await operator.until('all are resharded', () => hosts.every(({ node }) => node?.status().shards.length === shards));
    await operator.ready();
    await expectEveryToken(operator, shards);
  });

scripted('B2: a cluster in one process keeps every token and its order', 3, async (operator, [source]) => {
  assert.ok(await source.backUp());
  for (const member of operator.members) member.kill();
  const host = Object.assign(operator.newHost({ members: [] }), { backup: source.backup });
  const { transport: _transport, ...settings } = operator.around.settings;
  await host.runTool({ name: 'restore' });
  // The workers take their snapshots of so many shards at different moments.
  for (const shards of [20, 2]) await host.runTool({ name: 'reshard', settings: { ...settings, shards, replicas: 1 } });
  await restoreFrom(operator, host, 2);
  await expectEveryToken(operator, 2);
});

scripted('B3: an earlier cut of one shard is reported, and later messages arrive', 3, async (operator, [source]) => {
  const cut = (source.node as Node).status().shards[1].commitWatermark;
  await operator.around.world.sleep(300);
  await stopRing(operator, source);
  source.kill();
  let losses: MessageLoss[] = [];
  const options = { until: new Map([[1, cut]]), onMessageLosses: (found: MessageLoss[]) => void (losses = found) };
  await source.tool(() => writeBackup(backupStopped(DIRECTORY, options), source.paths.backup));
  const [lost, orphaned] = [losses.find(({ target }) => target === 1), losses.find((loss) => loss.source === 1)];
  assert.ok(losses.length === 2 && lost?.orphaned === 0 && orphaned?.lost === 0, JSON.stringify(losses));
  for (const shards of [3, 2]) {
    const [host, { messageLosses }] = await restoreFrom(operator, source, shards);
    assert.equal(messageLosses, losses);
    await tell(host, { isClosed: false });
    await tell(host, { create: 1 });
    await expectMovement(operator, host);
    await stopRing(operator, host);
    assert.equal([counted(host, 'lost'), counted(host, 'orphaned')], [lost?.lost, orphaned?.orphaned]);
  }
  // The ring is closed before the loss in this channel, so no message tells its target about it.
  const [host] = await restoreFrom(operator, source, 3);
  await stopRing(operator, host);
  await host.stop('close');
  const recovery = await host.tool(() => forceNewCluster(DIRECTORY));
  assert.equal(
    recovery.messageLosses?.filter(({ target }) => target === 1),
    [lost],
  );
});

test.run();
