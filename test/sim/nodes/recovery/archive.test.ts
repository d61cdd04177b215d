/** The archive through failovers, outages, other clusters and wrong clocks. `harness/archive.ts` judges every change. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Archiver } from '../../../../src/archive/archiver.ts';
import { inspectArchive } from '../../../../src/archive/reader.ts';
import { exportValues } from '../../../../src/backup/export.ts';
import { BackupReader } from '../../../../src/backup/reader.ts';
import type { SynodError } from '../../../../src/base/errors.ts';
import type { NodeOptions } from '../../../../src/config/index.ts';
import type { Node } from '../../../../src/handles/node.ts';
import { kv } from '../../../../src/store/open.ts';
import { effort } from '../../../support/effort.ts';
import { ARCHIVE, SimArchive } from '../harness/archive.ts';
import { ClusterHost } from '../harness/cluster-host.ts';
import { expectToPass } from '../harness/expect.ts';
import { type Host, KEYS } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { callAt, launch, propose, startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';
import { trouble } from '../machines/fragile-machine.ts';
import type { SimFile } from '../system/disk.ts';
import { VOLUME } from '../system/shared-volume.ts';
import type { Process } from '../system/world.ts';

const test = suite('sim nodes: the archive');
const DAY_MS = 86_400_000;
const YEAR_MS = 365 * DAY_MS;
const machineUrl = (name: string): string => new URL(`../machines/${name}`, import.meta.url).href;
const nodeOf = ({ node }: Host): Node => node as Node;
const errorAt = (host: Host): string | undefined => nodeOf(host).status().archive?.error;

/** Each write raises one counter, in turn, so that their sum tells a state. */
class Scene {
  readonly operator: Operator;
  readonly archive: SimArchive;
  count = 0;

  constructor(operator: Operator, archiveMs: number | undefined) {
    this.operator = operator;
    this.archive = new SimArchive(operator, archiveMs);
  }

  sleep(ms: number): Promise<void> {
    return this.operator.around.world.sleep(ms);
  }

  async start(count = 3): Promise<Host[]> {
    const hosts = await startVoters(this.operator, count);
    await this.archive.secured();
    return hosts;
  }

  async openCluster(host = new ClusterHost(1, { members: [] }, this.operator.around)): Promise<ClusterHost> {
    await launch(this.operator, Object.assign(host, { hasClient: false }));
    return host;
  }

  /** Returns a time at which the cluster had the new count. */
  async write(count = 1, host = this.operator.members.find(({ node }) => node) as Host): Promise<[number, number]> {
    for (let left = count; left > 0; left--) {
      const key = KEYS[this.count++ % KEYS.length];
      await host.execute(() => kv(nodeOf(host)).increment(key, 1, { timeout: 20_000 }));
      await this.sleep(50);
    }
    const timeMs = Date.now();
    await this.sleep(10);
    return [timeMs, this.count];
  }

  /** Resolves with the count in a backup from the archive, or with the refusal. */
  async countAt(until?: number, location = ARCHIVE, machine?: string): Promise<number | string> {
    const tool = this.#tool;
    try {
      await this.archive.backUp(tool, { until, machine }, location);
    } catch (error) {
      const { code, message } = error as SynodError;
      if (!code?.startsWith('ERR_SYNOD_')) throw error;
      return `${code} ${message}`;
    }
    return tool.tool(() => {
      const reader = new BackupReader(tool.paths.backup);
      const values = [...exportValues(reader, new Uint8Array(0), { recipeKeys: 0, hasMachineState: false })];
      reader.close();
      return values.reduce((sum, { value }) => sum + Number(Buffer.from(value)), 0);
    });
  }

  #ownTool: Host | undefined;
  get #tool(): Host {
    return (this.#ownTool ??= this.operator.newHost({ members: [] }, 77));
  }

  inspect(): ReturnType<typeof inspectArchive> {
    return this.#tool.tool(() => inspectArchive(ARCHIVE));
  }

  /** Loses all hosts, and starts one from the last backup that `countAt` has made. */
  async restore(): Promise<Host> {
    const { operator } = this;
    for (const member of operator.members) member.kill();
    const host = Object.assign(operator.newHost({ members: [] }), { backup: this.#tool.backup, hasClient: false });
    await operator.runTool(host, { name: 'restore' });
    operator.found([host], false);
    await launch(operator, host);
    await operator.ready();
    return host;
  }

  /** Makes a node truncate its log, unless it keeps that for the archive. */
  async truncate(host: Host): Promise<void> {
    for (let round = 0; round < 3; round++) {
      await this.write(KEYS.length, host);
      await host.execute(() => [0, 1].map((shard) => nodeOf(host).snapshot(shard)));
      await this.sleep(500);
    }
  }
}

function scripted(title: string, script: (scene: Scene) => Promise<void>, settings: NodeOptions = {}): void {
  const play = (operator: Operator): Promise<void> => script(new Scene(operator, settings.archiveMs));
  const all = { shards: 2, snapshotLogBytes: 0, ...settings };
  test(title, async () => void (await expectToPass(seedsFrom(1, effort(1, 5)), play, all)));
}

scripted('a failover takes no base, and the loss of all hosts loses less than 3 s', async (scene) => {
  const { archive, operator } = scene;
  await scene.start();
  const before = await scene.write(4);
  (await archive.secured()).kill();
  const during = await scene.write(4);
  await archive.secured();
  const [, safe] = await scene.write(4);
  await scene.sleep(1500);
  for (const host of operator.members) host.kill();
  assert.equal([await scene.countAt(), archive.bases], [safe, 1]);
  for (const [timeMs, count] of [before, during]) assert.is(await scene.countAt(timeMs), count);
  const { spans } = await scene.inspect();
  assert.is(spans.length, 1);
  assert.equal([await scene.countAt(spans[0].fromMs), typeof (await scene.countAt(spans[0].toMs))], [0, 'number']);
  for (const timeMs of [spans[0].fromMs - 5000, spans[0].toMs + 1])
    assert.match(String(await scene.countAt(timeMs)), /^ERR_SYNOD_CONFIG .* does not hold the state .* It holds 2030/);
});

scripted(
  'it stores one object a second under load, one a minute when idle, and confirms the last write',
  async (scene) => {
    const { stored } = scene.archive;
    await scene.start(1);
    const [first, startMs] = [stored.length, Date.now()];
    const [timeMs, count] = await scene.write(100);
    assert.ok(stored.length - first <= Math.ceil((timeMs - startMs) / 1000));
    await scene.sleep(4000);
    assert.is(await scene.countAt(timeMs), count);
    const idle = stored.length;
    for (let round = 0; round < 2; round++) await scene.sleep(62_000).then(() => scene.archive.secured());
    assert.equal([stored.length - idle, (scene.archive.writer()?.lagMs as number) < 3000], [2, true]);
  },
);

scripted('once a failover has ended, an idle cluster stores one object a minute', async (scene) => {
  const { archive } = scene;
  await scene.start();
  await scene.write(2);
  (await archive.secured()).kill();
  await archive.secured();
  await scene.sleep(10_000);
  const before = archive.stored.length;
  await scene.sleep(62_000);
  assert.is(archive.stored.length - before, 1);
});

scripted(
  'while the store is away, writes go on, the log is kept, the cause is reported, and no moment is lost',
  async (scene) => {
    const { archive, operator } = scene;
    await scene.start();
    const moments: [number, number][] = [];
    for (const [state, cause] of [
      ['down', /falling behind.*EIO/],
      ['full', /falling behind.*ENOSPC/],
      ['hung', /lacks the writes since .* does not answer/],
    ] as const) {
      const [writer, lines] = [await archive.secured(), [] as string[]];
      writer.onLog = (text) => void lines.push(text);
      archive.volume.state = state;
      moments.push(await scene.write(2));
      await scene.truncate(writer);
      await operator.until('it is reported', () => lines.some((text) => cause.test(text)), 40_000);
      assert.match(errorAt(writer) as string, cause);
      archive.volume.state = 'up';
      await archive.secured();
      await operator.until('its end is reported', () => lines.some((text) => text.includes('no longer')));
      assert.is(errorAt(writer), undefined);
    }
    for (const [timeMs, count] of moments) assert.is(await scene.countAt(timeMs), count);
    assert.is(archive.bases, 1);
  },
  { snapshotsKept: 1 },
);

scripted('closing waits 3 s for a hung store, and then the successor adds the last writes', async (scene) => {
  const { archive, operator } = scene;
  await scene.start();
  const writer = await archive.secured();
  archive.volume.state = 'hung';
  await scene.write(2);
  const [node, startMs] = [nodeOf(writer), operator.around.world.now];
  await writer.execute(() => node.close());
  const tookMs = operator.around.world.now - startMs;
  assert.ok(tookMs >= 3000 && tookMs < 4500, `${tookMs}`);
  writer.kill();
  archive.volume.state = 'up';
  await archive.secured();
  assert.is(await scene.countAt(), 2);
});

scripted(
  'after a gap, it takes a base by itself, and refuses only the times in the gap',
  async (scene) => {
    const { archive } = scene;
    const hosts = await scene.start();
    const before = await scene.write(2);
    const writer = await archive.secured();
    await scene.sleep(3000);
    archive.volume.state = 'down';
    writer.kill();
    const [inGap] = await scene.write(2);
    for (const host of hosts.filter(({ node }) => node)) {
      // This ends the hold on the log, as its limits do.
      const { coordinator } = nodeOf(host);
      for (const shard of [0, 1]) await host.execute(async () => coordinator.keepLog(shard, Number.MAX_SAFE_INTEGER));
      await scene.truncate(host);
    }
    // The successor knows the lag.
    assert.ok((archive.writer()?.lagMs as number) > Date.now() - inGap);
    archive.volume.state = 'up';
    await scene.operator.until('a second base', () => archive.bases === 2);
    await archive.secured();
    const after = await scene.write(2);
    await archive.secured();
    await scene.sleep(2000);
    for (const [timeMs, count] of [before, after]) assert.is(await scene.countAt(timeMs), count);
    assert.match(String(await scene.countAt(inGap)), /does not hold the state/);
    assert.equal([(await scene.inspect()).spans.length, archive.writer()?.error], [2, undefined]);
  },
  { snapshotsKept: 1 },
);

scripted(
  'a cluster that starts on empty volumes writes and deletes nothing, and says so',
  async (scene) => {
    const { archive, operator } = scene;
    const hosts = await scene.start();
    await scene.write(3);
    await archive.secured();
    for (const host of hosts) host.kill();
    for (const host of hosts) host.wipe();
    const changes = [archive.stored.length, archive.deleted.length];
    operator.found(hosts, true);
    for (const host of hosts) host.start();
    await operator.ready();
    await scene.write(20);
    await scene.sleep(15_000);
    assert.match(archive.writer()?.error as string, /holds the archive of another cluster/);
    await operator.stop(hosts);
    assert.equal([archive.stored.length, archive.deleted.length, await scene.countAt()], [...changes, 3]);
  },
  { archiveMs: 4000 },
);

scripted('a cluster that was taken back uses the same archive, and both pasts stay', async (scene) => {
  await scene.start();
  const [back, abandoned] = [await scene.write(3), await scene.write(3)];
  await scene.archive.secured();
  await scene.sleep(2000);
  for (let round = 0; round < 2; round++) {
    scene.count = (await scene.countAt(back[0])) as number;
    await scene.restore();
    await scene.write(round + 1);
    await scene.archive.secured();
    assert.equal([await scene.countAt(), await scene.countAt(abandoned[0])], [4 + round, 6]);
  }
});

scripted('a restored cluster that finds the store full does not report that objects have vanished', async (scene) => {
  const { archive } = scene;
  await scene.start(1);
  await scene.countAt();
  archive.volume.state = 'full';
  const [host, errors] = [await scene.restore(), new Set<string | undefined>()];
  await scene.sleep(3000);
  archive.onChange = () => void (archive.bases > 1 && errors.add(errorAt(host)));
  archive.volume.state = 'up';
  await archive.secured();
  assert.equal([...errors], [undefined]);
});

scripted('if a copy has written beside the original, a backup needs the name of one', async (scene) => {
  const { archive, operator } = scene;
  const original = await scene.openCluster();
  await archive.secured([original]);
  const shared = await scene.write(3, original);
  await original.stop('close');
  const copy = new ClusterHost(2, { members: [] }, operator.around);
  copy.putBack(original.copy(), false);
  await scene.openCluster(original);
  await archive.secured([original]);
  await scene.openCluster(copy);
  for (let round = 0; round < 5; round++) {
    await scene.write(1, original);
    await scene.write(2, copy);
    await scene.sleep(1000);
  }
  await scene.sleep(1000);
  const refusal = String(await scene.countAt());
  assert.match(refusal, /Several clusters have written/);
  const { branches } = await scene.inspect();
  const counts = [];
  for (const { location } of branches)
    counts.push(refusal.includes(location) && (await scene.countAt(undefined, location)));
  assert.equal([counts.sort(), await scene.countAt(shared[0])], [[13, 8], 3]);
});

scripted(
  'a copy that has written for longer than the retention is still told from the original',
  async (scene) => {
    const { archive, operator } = scene;
    const original = await scene.openCluster();
    await archive.secured([original]);
    await original.stop('close');
    const copy = new ClusterHost(2, { members: [] }, operator.around);
    copy.putBack(original.copy(), false);
    await archive.secured([await scene.openCluster(original)]);
    // The copy takes more bases, so its runs leave the numbers of the original behind.
    operator.around.settings.archiveMs = 8000;
    await scene.openCluster(copy);
    for (let round = 0; round < 80; round++) {
      await scene.write(1, original);
      await scene.write(2, copy);
      await scene.sleep(1000);
    }
    await Promise.all([original.stop('close'), copy.stop('close')]);
    assert.match(String(await scene.countAt()), /Several clusters have written/);
    const counts = [];
    for (const { location } of (await scene.inspect()).branches) counts.push(await scene.countAt(undefined, location));
    assert.equal(counts.sort(), [160, 80]);
  },
  { archiveMs: 24_000 },
);

scripted('the copy of a directory does not continue a log that has the same length but other writes', async (scene) => {
  const { archive, operator } = scene;
  const host = await scene.openCluster();
  await archive.secured([host]);
  await host.stop('close');
  const [copy, { settings }] = [host.copy(), operator.around];
  await scene.write(3, await scene.openCluster(host));
  await host.stop('close');
  host.putBack(copy, false);
  settings.archive = undefined;
  await scene.openCluster(host);
  for (let round = 0; round < 10; round++)
    for (const key of KEYS) await host.execute(() => kv(nodeOf(host)).put(key, '100'));
  host.kill();
  settings.archive = ARCHIVE;
  await archive.secured([await scene.openCluster(host)]);
  assert.equal([await scene.countAt(), archive.bases], [300, 2]);
});

scripted(
  'old runs leave, and every moment of the retention stays, even if the writer is killed in a sweep',
  async (scene) => {
    const { archive, operator } = scene;
    const [host] = await scene.start(1);
    const moments: [number, number][] = [];
    for (let changes = 1; changes <= 12; changes++) {
      moments.push(await scene.write(10));
      await scene.sleep(1000);
      const target = archive.deleted.length + (moments.length > 4 ? changes - 4 : 0);
      archive.onChange = () => archive.deleted.length >= target && host.kill();
      await operator.until('the writer is killed', () => host.node === undefined, 70_000);
      archive.onChange = () => {};
      await operator.ready();
      await archive.secured();
      await scene.write();
      await scene.sleep(3000);
      for (const [timeMs, count] of moments.filter(([atMs]) => atMs > Date.now() - 15_000))
        assert.is(await scene.countAt(timeMs), count);
    }
    assert.match(String(await scene.countAt(moments[0][0])), /does not hold the state/);
    assert.equal(
      archive.stored.slice(0, 20).filter((name) => archive.has(name)),
      [],
    );
  },
  { archiveMs: 16_000 },
);

scripted(
  'a full store gets room again as its runs expire, even after a restart',
  async (scene) => {
    const { archive, operator } = scene;
    const [host] = await scene.start(1);
    await operator.until('a third base', () => archive.bases === 3);
    archive.volume.state = 'full';
    await scene.write(3);
    host.kill();
    archive.onChange = () => {
      archive.volume.state = 'up';
    };
    await operator.ready();
    await operator.until('old runs are deleted', () => archive.deleted.length > 0);
    await archive.secured();
    assert.is(await scene.countAt(), 3);
  },
  { archiveMs: 16_000 },
);

scripted(
  'a leader that was replaced while it was paused, and is elected again, continues the later run',
  async (scene) => {
    const { archive, operator } = scene;
    const { world } = operator.around;
    const [first, ...others] = await scene.start();
    await operator.until('node 1 writes', () => archive.writer()?.host === first);
    const { archiver } = nodeOf(first).coordinator;
    const process = first.process as Process;
    process.blockedUntil = (thread, now) => (thread === process.main ? now + 100 : 0);
    world.pause(process);
    for (let round = 0; round < 5; round++) {
      await scene.write(1, others[0]);
      await scene.sleep(1000);
    }
    const earlier = archiver?.note.run;
    world.resume(process);
    await operator.until('node 1 leads again', () => nodeOf(others[0]).status().shards[0].leader === first.id);
    process.blockedUntil = undefined;
    for (let round = 0; round < 5; round++) {
      await scene.write(1, others[0]);
      await scene.sleep(1000);
    }
    await archive.secured([first]);
    assert.equal([archiver?.note.run === earlier, await scene.countAt(), archive.bases], [false, 10, 1]);
  },
  { workers: 2 },
);

scripted(
  'a writer whose clock is a year ahead deletes nothing early, and hides no later run',
  async (scene) => {
    const { archive, operator } = scene;
    await scene.start();
    const before = await scene.write(3);
    await scene.sleep(3000);
    const writer = await archive.secured();
    operator.around.world.skewsMs.set(writer.id, YEAR_MS);
    await operator.until('its base is old', () => archive.bases > 1);
    await scene.sleep(5000);
    writer.kill();
    await scene.write(3);
    await archive.secured();
    await scene.sleep(2000);
    assert.equal([archive.deleted, await scene.countAt(), await scene.countAt(before[0])], [[], 6, 3]);
  },
  { archiveMs: 60_000 },
);

scripted('a missing, shortened, changed or misplaced object is named, or else harmless', async (scene) => {
  const { archive, operator } = scene;
  const [host] = await scene.start(1);
  for (let round = 0; round < 3; round++) {
    await operator.ready();
    await scene.write(2);
    await scene.sleep(1000);
    if (round > 0) await host.stop('close');
  }
  const [{ disk }, outcomes] = [archive.volume, new Set<string>()];
  for (const [i, name] of archive.stored.entries()) {
    const path = `${ARCHIVE}/${name}`;
    const [file, bytes] = [disk.get(path) as SimFile, archive.volume.bytesOf(path)];
    const changed = bytes.map((byte, at) => (at === bytes.length >> 1 ? byte ^ 1 : byte));
    const other = archive.volume.bytesOf(`${ARCHIVE}/${archive.stored.at(i - 1)}`);
    for (const damaged of [undefined, bytes.subarray(0, operator.prng.range(0, bytes.length - 4)), changed, other]) {
      if (damaged === undefined) disk.put(path, undefined);
      else disk.createFile(path).write(damaged, 0);
      const outcome = String(await scene.countAt());
      outcomes.add(outcome.replace(name, 'NAME').slice(0, 35));
      disk.put(path, file);
    }
  }
  // Nothing shows that the last object has existed.
  assert.equal([...outcomes].sort(), ['6', 'ERR_SYNOD_BACKUP The object NAME of'], `${[...outcomes]}`);
});

scripted(
  'if its objects vanish, the writer takes a base',
  async (scene) => {
    const { archive } = scene;
    await scene.start(1);
    await scene.write(3);
    await archive.secured();
    archive.volume.disk.put(`${ARCHIVE}/${archive.stored[0].split('/')[0]}`, undefined);
    await scene.operator.until('a second base', () => archive.bases === 2, 10_000);
    await scene.sleep(2000);
    assert.equal([await scene.countAt(), archive.writer()?.error], [3, undefined]);
  },
  { archiveMs: 400_000 },
);

scripted(
  'followers report a leader that lacks the setting or writes elsewhere, and a location of their own that fails',
  async (scene) => {
    const { archive, operator } = scene;
    const hosts = await scene.start();
    const restart = async (host: Host, location: string | undefined): Promise<void> => {
      await host.stop('close');
      host.commandLine = { ...host.commandLine, archive: location } as Host['commandLine'];
      await launch(operator, host);
      await operator.ready();
    };
    const expect = (host: Host, text: RegExp): Promise<void> =>
      operator.until(`${text} is reported`, () => text.test(errorAt(host) ?? 'nothing'));
    await scene.sleep(15_000);
    assert.equal(hosts.map(errorAt), [undefined, undefined, undefined]);
    await restart(hosts[0], undefined);
    await expect(hosts[1], /node 1 leads shard 0 and lacks the setting/);
    assert.not('archive' in nodeOf(hosts[0]).status());
    await restart(hosts[0], `${VOLUME}/elsewhere`);
    await expect(hosts[1], /does not show what node 1 writes/);
    await restart(hosts[0], ARCHIVE);
    await archive.secured();
    await expect(hosts[1], /^nothing$/);
    await restart(hosts[2], `${VOLUME}/unmounted/archive`);
    await expect(hosts[2], /could not write the archive.*unmounted, which does not exist/);
  },
);

scripted(
  'a cluster without the rules of 0.15 has no identity, so it writes nothing until they begin',
  async (scene) => {
    const { archive, operator } = scene;
    const [host] = await startVoters(operator, 1);
    await operator.until('it is reported', () => errorAt(host) !== undefined, 40_000);
    assert.match(errorAt(host) as string, /the rules of 0.15 have not begun/);
    assert.equal(archive.stored, []);
    await host.stop('close');
    await launch(operator, host, machineUrl('habits-machine.js?form=plain&version=1'));
    await archive.secured();
  },
  { machine: machineUrl('habits-machine.js?form=plain&version=1&earlier') },
);

scripted(
  'a shard that has stopped at the writer is reported, and the others are still archived',
  async (scene) => {
    const { archive, operator } = scene;
    await scene.start();
    const writer = await archive.secured();
    const [failing, sound] = [1, 0].map((shard) => KEYS.find((key) => nodeOf(writer).shardOf(key) === shard) as string);
    Object.assign(trouble, { groupId: 1, replicaIndex: writer.id - 1 });
    await callAt(writer, 'propose', failing, new Uint8Array(4));
    await operator.until('it is reported', () => /shard 1, which has stopped/.test(errorAt(writer) ?? ''));
    trouble.groupId = -1;
    await writer.execute(() => kv(nodeOf(writer)).put(sound, '7'));
    await scene.sleep(2000);
    assert.is(await scene.countAt(undefined, ARCHIVE, machineUrl('fragile-machine.js')), 7);
  },
  { machine: machineUrl('fragile-machine.js') },
);

for (const kind of ['plain', 'store'])
  scripted(
    `other code than a ${kind} machine ran is refused although it gives no replies, and new code takes a base`,
    async (scene) => {
      const { archive, operator } = scene;
      const [host] = await scene.start(1);
      const other = machineUrl(`sum-machine.js?kind=${kind}&factor=2`);
      for (let round = 0; round < 3; round++) {
        await propose(host, 1);
        await scene.sleep(1200);
      }
      assert.match(String(await scene.countAt()), /^ERR_SYNOD_CONFIG Name the code of .*sum.* with --machine/);
      assert.match(String(await scene.countAt(undefined, ARCHIVE, other)), /^ERR_SYNOD_REPLAY_DIFFERS .* that ran/);
      assert.type(await scene.countAt(undefined, ARCHIVE, host.machine), 'number');
      await host.stop('close');
      await launch(operator, host, other);
      await propose(host, 1);
      await operator.until('a second base', () => archive.bases === 2);
      await scene.sleep(2000);
      assert.type(await scene.countAt(undefined, ARCHIVE, other), 'number');
    },
    { machine: machineUrl(`sum-machine.js?kind=${kind}&factor=1`) },
  );

scripted(
  'a cluster that closes right after its writes archives them, with one base for all its runs',
  async (scene) => {
    const host = Object.assign(new ClusterHost(1, { members: [] }, scene.operator.around), { replicas: 3 });
    scene.archive.volume.latencyMs = 40;
    for (let round = 1; round <= 3; round++) {
      await scene.openCluster(host);
      await host.execute(() => kv(nodeOf(host)).increment(KEYS[round - 1]));
      await host.stop('close');
      assert.equal([await scene.countAt(), scene.archive.bases], [round, 1]);
    }
  },
);

scripted(
  'a program that always closes at once takes a base for its new code, and deletes its old runs',
  async (scene) => {
    const { archive, operator } = scene;
    const host = new ClusterHost(1, { members: [] }, operator.around);
    const other = machineUrl('sum-machine.js?kind=store&factor=2');
    archive.volume.latencyMs = 20;
    for (let round = 0; round < 6; round++) {
      await propose(await scene.openCluster(host), 1);
      await host.stop('close');
      assert.type(await scene.countAt(undefined, ARCHIVE, round > 1 ? other : host.machine), 'number');
      if (round === 1) operator.around.settings.machine = other;
      if (round > 1) await scene.sleep(30_000);
    }
    assert.not(archive.has(archive.stored[0]));
  },
  { machine: machineUrl('sum-machine.js?kind=store&factor=1'), archiveMs: 40_000 },
);

scripted('closing with a hung store warns about the base, and not about writes that are stored', async (scene) => {
  const { archive } = scene;
  const [host, lines] = [await scene.openCluster(), [] as string[]];
  await archive.secured([host]);
  await host.stop('close');
  scene.operator.around.world.skewsMs.set(host.id, 2 * DAY_MS);
  host.onLog = (text) => void lines.push(text);
  archive.volume.latencyMs = 20;
  archive.onChange = () => {
    if (archive.bases === 2) archive.volume.state = 'hung';
  };
  await scene.openCluster(host);
  await host.execute(() => kv(nodeOf(host)).increment(KEYS[0]));
  await host.stop('close');
  archive.onChange = () => {};
  archive.volume.state = 'up';
  assert.equal([lines.length, archive.bases, await scene.countAt()], [1, 2, 1]);
  assert.match(lines[0], /needs a new base.* old data stays/);
});

scripted(
  'a base that is too slow for closing is reported and deleted, and then waits for a longer start or for new code',
  async (scene) => {
    const { archive, operator } = scene;
    const { world, settings } = operator.around;
    const host = new ClusterHost(1, { members: [] }, operator.around);
    archive.volume.latencyMs = 5;
    /** Runs the program once. Returns whether closing has waited, its warnings, and the number of stored bases. */
    const run = async (partMs: number, openMs = 0): Promise<[boolean, number, number]> => {
      let warnings = 0;
      host.onLog = (text) => void (warnings += Number(/needs a new base.* old data stays/.test(text)));
      archive.onChange = () => {
        if (partMs === 0 || !archive.stored.at(-1)?.includes('/base/')) return;
        archive.volume.state = 'hung';
        archive.onChange = () => {};
        void scene.sleep(partMs).then(() => (archive.volume.state = 'up'));
      };
      await propose(await scene.openCluster(host), 1);
      if (openMs > 0) await scene.sleep(openMs);
      const startMs = world.now;
      await host.stop('close');
      const hasWaited = world.now - startMs > 2000;
      await scene.sleep(partMs);
      assert.type(await scene.countAt(undefined, ARCHIVE, settings.machine as string), 'number');
      return [
        hasWaited,
        warnings,
        archive.stored.filter((name) => name.includes('/base/') && archive.has(name)).length,
      ];
    };
    assert.equal(await run(0), [false, 0, 1]);
    world.skewsMs.set(host.id, 2 * DAY_MS);
    assert.equal([await run(2500), await run(0), await run(2500, 5000)].join(' '), 'true,1,1 false,1,1 false,0,2');
    world.skewsMs.set(host.id, 4 * DAY_MS);
    assert.equal(await run(2500), [true, 1, 2]);
    settings.machine = machineUrl('sum-machine.js?kind=store&factor=2');
    assert.equal(await run(0), [false, 0, 3]);
  },
  { machine: machineUrl('sum-machine.js?kind=store&factor=1') },
);

scripted(
  'during a change of members, the writer reports a lag exactly if it has one',
  async (scene) => {
    const { archive, operator } = scene;
    const hosts = await scene.start();
    await operator.until('node 1 writes', () => archive.writer()?.host === hosts[0]);
    const [writer, { coordinator }] = [await archive.secured(), nodeOf(hosts[0])];
    const lagMs = (): number => nodeOf(writer).status().archive?.lagMs as number;
    Object.defineProperty(coordinator.peers?.members, 'isChanging', { value: true });
    await scene.write(2);
    await scene.sleep(10_000);
    assert.ok(lagMs() < 3500, `${lagMs()}`);
    const process = writer.process as Process;
    const key = KEYS.find((one) => nodeOf(writer).shardOf(one) === 1) as string;
    // The worker of shard 1 stands still from its next write to the disk on.
    process.beforeWrite = () => {
      const worker = operator.around.world.current;
      if (worker.shards > 0) process.blockedUntil ??= (thread, now) => (thread === worker ? now + 100 : 0);
    };
    await hosts[1].execute(() => kv(nodeOf(hosts[1])).put(key, '1', { timeout: 20_000 }));
    await scene.sleep(6000);
    assert.ok(lagMs() > 6000, `${lagMs()}`);
    [process.beforeWrite, process.blockedUntil] = [undefined, undefined];
    await archive.secured();
  },
  { workers: 2 },
);

scripted(
  'nodes without directories are archived too',
  async (scene) => {
    await scene.start();
    const [timeMs] = await scene.write(3);
    await scene.write(3);
    await scene.archive.secured();
    await scene.sleep(2000);
    assert.equal([await scene.countAt(timeMs), await scene.countAt()], [3, 6]);
  },
  { durability: 'memory' },
);

scripted('a rolling resharding goes on with a hung store, and a base follows at once', async (scene) => {
  const { archive, operator } = scene;
  const hosts = await scene.start();
  const before = await scene.write(3);
  for (const host of hosts) {
    await host.stop('close');
    host.commandLine = { ...host.commandLine, shards: 3, reshard: 'rolling' };
    if (host === hosts[2]) archive.volume.state = 'hung';
    await launch(operator, host);
    if (host !== hosts[2]) await operator.ready();
    if (host !== hosts[2]) await archive.secured();
  }
  const archiver = nodeOf(hosts[0]).coordinator.archiver as Archiver;
  const [close, { world }, waits] = [archiver.close.bind(archiver), operator.around, [] as number[]];
  archiver.close = (isResharding, startMs = world.now) =>
    close(isResharding).then(() => void waits.push(world.now - startMs));
  await operator.until('resharding', () => hosts.every((host) => nodeOf(host).status().shards.length === 3));
  await scene.write(3);
  archive.volume.state = 'up';
  await scene.sleep(2000);
  assert.equal([await scene.countAt(), await scene.countAt(before[0]), waits.map(Math.round)], [6, 3, [50]]);
});

scripted('a base counts only once all its parts are stored', async (scene) => {
  const { archive, operator } = scene;
  archive.volume.refuses = (path) => path.includes('/base');
  await startVoters(operator, 1);
  await scene.write(2);
  await scene.sleep(3000);
  assert.match(String(await scene.countAt()), /holds no base yet/);
  assert.is(archive.writer()?.lagMs, undefined);
  archive.volume.refuses = () => false;
  await archive.secured();
  assert.is(await scene.countAt(), 2);
});

scripted(
  'if other code has written, a base follows even after a return to the earlier code',
  async (scene) => {
    const { archive, operator } = scene;
    const [host] = await scene.start(1);
    const { machine } = host;
    await host.stop('close');
    archive.onChange = () => archive.stored.at(-1)?.includes('/log/') && host.kill();
    host.machine = `${machine}&label=other`;
    host.start();
    await operator.until('the other code has written', () => host.process === undefined);
    archive.onChange = () => {};
    await launch(operator, host, machine);
    await operator.until('a second base', () => archive.bases === 2);
  },
  { machine: machineUrl('sum-machine.js?factor=1') },
);

test.run();
