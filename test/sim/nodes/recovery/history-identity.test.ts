/** Each history has a random identity, and a backup replaces only one of its own history. */
import { readdirSync, rmSync } from 'node:fs';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { backupStopped } from '../../../../src/backup/offline-source.ts';
import { BackupReader } from '../../../../src/backup/reader.ts';
import { writeBackup } from '../../../../src/backup/writer.ts';
import type { Node } from '../../../../src/handles/node.ts';
import type { HistoryIdentity } from '../../../../src/replica/apply/history-identity.ts';
import { kv } from '../../../../src/store/open.ts';
import { effort } from '../../../support/effort.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { launch, startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';
import { ROOT } from '../system/disk.ts';

const test = suite('sim nodes: the identity of a history');

function scripted(title: string, count: number, script: (operator: Operator, hosts: Host[]) => Promise<void>): void {
  const run = async (operator: Operator): Promise<void> => script(operator, await startVoters(operator, count));
  test(title, async () => void (await expectToPass(seedsFrom(1, effort(1, 10)), run, { shards: 2 })));
}

const write = (host: Host, count: number): Promise<void> =>
  host.execute(async () => {
    for (let key = 0; key < count; key++) await kv(host.node as Node).put(`${key}`, '');
  });

/** Returns the identity in the host's backup, and whether that backup has kept the file that it found. */
const outcome = (host: Host): Promise<HistoryIdentity & { isKept: boolean }> =>
  host[host.node === undefined ? 'tool' : 'execute'](() => {
    const kept = readdirSync(ROOT).filter((name) => name.endsWith('.kept'));
    for (const name of kept) rmSync(`${ROOT}/${name}`);
    const reader = new BackupReader(host.paths.backup);
    reader.close();
    return { ...(reader.head.history as HistoryIdentity), isKept: kept.length > 0 };
  });

/** Backs up a running node over the last backup of `previous`. */
async function backUp(host: Host, previous = host): ReturnType<typeof outcome> {
  if (previous !== host) host.backup = previous.backup;
  assert.ok(await host.backUp());
  return outcome(host);
}

async function backUpStopped(host: Host, until?: number): ReturnType<typeof outcome> {
  await host.tool(() => writeBackup(backupStopped(host.paths.directory, { until }), host.paths.backup));
  return outcome(host);
}

async function restart(operator: Operator, hosts: Host[]): Promise<void> {
  for (const host of hosts) await launch(operator, host);
  await operator.ready();
}

async function restoreFrom(operator: Operator, backup: Host['backup'], shards?: number): Promise<Host> {
  for (const member of operator.members) member.kill();
  const host = Object.assign(operator.newHost({ members: [] }), { backup, hasClient: false });
  operator.around.settings.shards = shards ?? 2;
  await operator.runTool(host, { name: 'restore', ...(shards && { shards }) });
  operator.found([host], false);
  await restart(operator, [host]);
  return host;
}

scripted('nodes that have started on empty volumes keep the last backup', 3, async (operator, hosts) => {
  await write(hosts[0], 5);
  const { id } = await backUp(hosts[0]);
  for (const host of hosts) await host.stop('kill');
  for (const host of hosts) {
    host.wipe();
    host.commandLine = { ...host.commandLine, bootstrap: true };
  }
  await restart(operator, hosts);
  await write(hosts[0], 50);
  const next = await backUp(hosts[0]);
  assert.equal([next.isKept, next.id === id, next.ancestors], [true, false, []]);
  assert.equal(await backUp(hosts[0]), { ...next, isKept: false });
});

scripted('all members have the identity, also after a power cut and after joining', 3, async (operator, hosts) => {
  const first = await backUp(hosts[0]);
  assert.type(first.id, 'number');
  assert.equal(await backUp(hosts[1], hosts[0]), first);
  for (const host of hosts) await host.stop('power cut');
  await restart(operator, hosts);
  const added = await operator.offer();
  await operator.change(hosts[0], { voters: [hosts[0], hosts[2], added], standbys: [] });
  await operator.ready();
  assert.equal(await backUp(added, hosts[1]), first);
  assert.is((await added.execute(() => (added.node as Node).coordinator.history()))?.id, first.id);
});

for (const reshard of [true, 'rolling'] as const)
  scripted(`the identity survives reshard: ${reshard}, and --until keeps a later file`, 1, async (operator, [host]) => {
    const { world } = operator.around;
    await write(host, 5);
    const first = await backUp(host);
    await world.sleep(2000);
    const beforeMs = Date.now();
    await world.sleep(2000);
    await write(host, 5);
    await host.stop('close');
    assert.equal(await backUpStopped(host, beforeMs), first);
    assert.equal(await backUpStopped(host), first);
    assert.equal(await backUpStopped(host, beforeMs), { ...first, isKept: true });
    operator.onResharding();
    host.commandLine = { ...host.commandLine, shards: 3, reshard };
    await launch(operator, host);
    await operator.until('the node has resharded', () => host.node?.status().shards.length === 3);
    assert.equal(await backUp(host), { ...first, reshardings: 1 });
    await host.stop('close');
    assert.equal(await backUpStopped(host, beforeMs), { ...first, isKept: true });
  });

scripted('each restore and recovery begins a history that names its ancestors', 1, async (operator, [original]) => {
  await write(original, 5);
  const first = await backUp(original);
  const { backup } = original;
  const once = await restoreFrom(operator, backup);
  const child = await backUp(once);
  const twice = await restoreFrom(operator, backup);
  await write(twice, 50);
  const sibling = await backUp(twice, once);
  const last = await restoreFrom(operator, twice.backup, 3);
  const grandchild = await backUp(last);
  await last.stop('close');
  await operator.runTool(last, { name: 'recover' });
  await restart(operator, [last]);
  const recovered = await backUp(last);
  const all = [child, sibling, grandchild, recovered];
  assert.is(new Set([undefined, first.id, ...all.map(({ id }) => id)]).size, 6);
  assert.equal(
    all.map(({ ancestors }) => ancestors),
    [[first.id], [first.id], [first.id, sibling.id], [first.id, sibling.id, grandchild.id]],
  );
  assert.ok(all.every(({ isKept }) => isKept));
});

scripted('nodes that are restored together have one new identity', 1, async (operator, [original]) => {
  await write(original, 5);
  const first = await backUp(original);
  original.kill();
  const { backup } = original;
  const hosts = [1, 2, 3].map(() => Object.assign(operator.newHost({ members: [] }), { backup, hasClient: false }));
  for (const host of hosts) await operator.runTool(host, { name: 'restore' });
  operator.found(hosts, false);
  await restart(operator, hosts);
  const next = await backUp(hosts[2]);
  assert.equal(
    [next.isKept, typeof next.id, next.id === first.id, next.ancestors],
    [true, 'number', false, [first.id]],
  );
  for (const host of hosts.slice(0, 2)) assert.equal(await backUp(host, hosts[2]), { ...next, isKept: false });
});

test.run();
