/**
 * Deletes, empties, shortens and damages each file of a directory in turn, at one replica and at all of them. Every start
 * must then have all acknowledged data, or be refused with the file or shard and a remedy, also when it is repeated.
 *
 * Short effort deletes the oldest and newest segments and the newest snapshot, and takes a sample of the other cases.
 */
import { renameSync } from 'node:fs';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../../src/base/errors.ts';
import { kv, type Node, openCluster } from '../../../../src/index.ts';
import { effort } from '../../../support/effort.ts';
import { filesBelow, inflict, MISHAPS, type Mishap } from '../episodes/file-mishaps.ts';
import { ClusterHost } from '../harness/cluster-host.ts';
import { expectToPass } from '../harness/expect.ts';
import { DIRECTORY, Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { seedsFrom } from '../harness/simulate.ts';

const ENDINGS = ['close', 'kill', 'restore', 'resharding'] as const;
const STRIDE = effort(47, 1);
/** The tags make a wrong routing rule visible. */
const KEYS = ['a', 'd', 'e', '{a}1', '{d}2', '{e}3'];
const REFUSALS = /^ERR_SYNOD_(DIRECTORY|DIRECTORY_MISMATCH|LOG_DAMAGED|SNAPSHOT_DAMAGED)$/;

class Deployment {
  readonly hosts: Host[];
  readonly #operator: Operator;
  readonly #written: string[] = [];
  /** What the hosts have logged since the last mishap. */
  #log = '';
  /** Why starts have failed since the last mishap. */
  #refusals = '';

  constructor(operator: Operator, kind: string, replicas: number) {
    const members = seedsFrom(1, replicas);
    const commandLine = { members, shards: 2, bootstrap: true };
    this.#operator = operator;
    this.hosts =
      kind === 'nodes'
        ? members.map((id) => new Host(id, commandLine, operator.around))
        : [Object.assign(new ClusterHost(1, commandLine, operator.around), { replicas })];
    const onLog = (text: string): void => {
      this.#log += `${text}\n`;
    };
    for (const host of this.hosts) Object.assign(host, { hasClient: false, isFaulty: true, onLog });
  }

  /** Leaves a truncated log of several segments, snapshots, and writes that only the log has. */
  async prepare(ending: (typeof ENDINGS)[number]): Promise<void> {
    const { hosts } = this;
    for (let run = 0; run < 4; run++) {
      for (const host of hosts) await host.stop('close');
      await this.#start(hosts);
      await this.#write();
      if (run > 2) break;
      for (const host of hosts) for (const shard of [0, 1]) await host.execute(() => host.node?.snapshot(shard));
      await this.#write();
    }
    if (ending === 'restore') return this.#restore();
    if (ending === 'resharding') return this.#reshard();
    // The third node misses the last writes.
    await hosts[2]?.stop(ending);
    await this.#write();
    for (const host of hosts) await host.stop(ending);
  }

  async #restore(): Promise<void> {
    assert.ok(await this.hosts[0].backUp());
    for (const host of this.hosts) {
      host.kill();
      host.wipe();
      host.backup = this.hosts[0].backup;
      await host.runTool({ name: 'restore' });
    }
  }

  /** Kills each process just before it opens its new logs, which would mention the new snapshots. */
  async #reshard(): Promise<void> {
    for (const host of this.hosts) await host.stop('close');
    for (const host of this.hosts) {
      host.commandLine = { ...host.commandLine, shards: 3, reshard: true };
      host.start().beforeWrite = () => {
        const files = filesBelow(host.disk, DIRECTORY).join();
        if (files.includes('snapshots/group-2') && files.includes('fill.tmp')) host.kill();
      };
    }
    // The others may need the first to learn the outcome, so they complete the switch at their next start.
    await this.#operator.until('a host has switched', () => this.hosts.some(({ process }) => process === undefined));
    await this.#operator.around.world.sleep(500);
    for (const host of this.hosts) host.kill();
    this.hosts.sort((a, b) => Number(b.has('snapshots/group-2')) - Number(a.has('snapshots/group-2')));
  }

  async #write(): Promise<void> {
    const [host] = this.hosts;
    const keys = KEYS.map((key) => `${key}-${this.#written.length}`);
    await host.execute(() => Promise.all(keys.map((key) => kv(host.node as Node).put(key, key))));
    this.#written.push(...keys);
    // An idle log records that its last write is durable. Before that, damage to it looks like a torn write.
    await this.#operator.around.world.sleep(500);
  }

  /** A node that has prepared a resharding may wait for a peer in `openNode`, so the wait is limited. */
  async #start(hosts: readonly Host[]): Promise<void> {
    const { world } = this.#operator.around;
    const end = world.now + 15_000;
    for (const host of hosts) if (host.process === undefined) host.start();
    await this.#operator.until(
      'each opens or fails',
      () => world.now > end || hosts.every(({ node, failure }) => node ?? failure),
    );
  }

  /** Returns true if a host answers. Its answers must be right. */
  async #serves(timeout: number): Promise<boolean> {
    const answers = this.hosts.map(async (host) => {
      const { node } = host;
      if (node === undefined) return false;
      const read = () => Promise.allSettled(this.#written.map((key) => kv(node).get(key, { timeout })));
      const results = await host.execute(read);
      for (const [index, result] of results.entries()) {
        if (result.status === 'fulfilled') assert.is(result.value?.value, this.#written[index], 'a write is lost');
        else assert.instance(result.reason, SynodError);
      }
      return results.every(({ status }) => status === 'fulfilled');
    });
    return (await Promise.all(answers)).includes(true);
  }

  /** Starts the hosts, checks the outcome, and kills them. Returns true if they served. */
  async check(): Promise<boolean> {
    const { hosts } = this;
    if (hosts.length > 2) {
      await this.#start([hosts[0], hosts[2]]);
      await this.#serves(2000);
    }
    await this.#start(hosts);
    const serves = await this.#serves(6000);
    const failures = hosts.flatMap(({ failure }) => failure ?? []);
    for (const { code, message } of failures) {
      this.#refusals += `${message}\n`;
      assert.match(code, REFUSALS, message);
      assert.match(message, /\/data\b|shard \d/i);
      assert.match(message, /restore|lost disk/i);
    }
    // A node cannot know what its peers have, so it opens and says what it waits for.
    if (!serves && failures.length === 0) assert.match(this.#log, /is damaged.*synod recover|no snapshot.*restore/);
    for (const host of hosts) host.kill();
    return serves;
  }

  get refusals(): string {
    return this.#refusals;
  }

  get hasReportedDamage(): boolean {
    return /is damaged|are missing/.test(this.#log + this.#refusals);
  }

  inflict(path: string, mishap: Mishap, isEverywhere: boolean): void {
    this.#log = '';
    this.#refusals = '';
    const paths = new Set(
      (isEverywhere ? [0, 1, 2] : [0]).map((replica) => path.replace('replica-0', `replica-${replica}`)),
    );
    for (const { disk } of this.hosts.slice(0, isEverywhere ? 3 : 1))
      for (const one of paths) inflict(disk, one, mishap);
  }
}

async function tryEachFile(
  operator: Operator,
  kind: string,
  replicas: number,
  ending: (typeof ENDINGS)[number],
): Promise<void> {
  const deployment = new Deployment(operator, kind, replicas);
  await deployment.prepare(ending);
  const { hosts } = deployment;
  const copies = hosts.map((host) => host.copy());
  const files = filesBelow(hosts[0].disk, DIRECTORY).filter((path) => !/replica-[12]/.test(path));
  assert.ok(await deployment.check(), 'the intact directory serves');
  const oldest = files.find((path) => path.endsWith('.seg'));
  const ends = [oldest, ...['.seg', '.snapshot'].map((ending) => files.findLast((path) => path.endsWith(ending)))];
  const scopes = replicas === 1 ? [false] : [false, true];
  const cases = files.flatMap((path) =>
    MISHAPS.flatMap((mishap) => scopes.map((isEverywhere) => ({ path, mishap, isEverywhere }))),
  );
  for (const [index, { path, mishap, isEverywhere }] of cases.entries()) {
    const isData = /\.(seg|snapshot)$/.test(path);
    if (index % STRIDE !== 0 && !(mishap === 'deleted' && ends.includes(path))) continue;
    for (const [at, host] of hosts.entries()) host.putBack(copies[at], true);
    const what = `${path} is ${mishap}${isEverywhere ? ' at every replica' : ''}`;
    operator.around.trace(`== ${what}`);
    deployment.inflict(path, mishap, isEverywhere);
    try {
      const serves = (await deployment.check()) || (await deployment.check());
      if (path === oldest && mishap === 'deleted' && (ending === 'close' || ending === 'kill'))
        assert.ok(deployment.hasReportedDamage, 'the deletion is noticed');
      if (isData && replicas > 2 && !isEverywhere && (ending === 'close' || ending === 'kill'))
        assert.ok(serves, 'the other replicas supply the data');
    } catch (error) {
      throw new Error(`${what}: ${(error as Error).message}`, { cause: error });
    }
  }
}

const test = suite('sim missing and damaged files');

// The first cluster loads modules, which takes real time.
test.before(async () => (await openCluster({ durability: 'memory', replicas: 1, shards: 1 })).close());

for (const kind of ['cluster', 'nodes'])
  for (const replicas of [1, 3])
    for (const ending of ENDINGS)
      test(`T18: no file gives a wrong state after a ${ending} (${kind}, ${replicas} replicas)`, async () => {
        await expectToPass([1], (operator) => tryEachFile(operator, kind, replicas, ending), { snapshotLogBytes: 0 });
      });

for (const ending of ['close', 'kill'] as const)
  test(`T18: after a ${ending}, a cluster refuses to open without a segment until it is put back`, async () => {
    const story = async (operator: Operator): Promise<void> => {
      const deployment = new Deployment(operator, 'cluster', 3);
      await deployment.prepare(ending);
      const [host] = deployment.hosts;
      const segments = () => filesBelow(host.disk, DIRECTORY).filter((path) => path.endsWith('.seg'));
      for (const index of [0, 1, -1]) {
        const paths = [0, 1, 2].map(
          (replica) =>
            segments()
              .filter((path) => path.includes(`replica-${replica}/log-0`))
              .sort()
              .at(index) as string,
        );
        await host.tool(async () => paths.forEach((path) => void renameSync(path, `${path}.away`)));
        const before = segments();
        assert.not(await deployment.check());
        assert.equal(segments(), before);
        assert.match(deployment.refusals, `${paths.join(', ')}. Nothing was changed.`);
        await host.tool(async () => paths.forEach((path) => void renameSync(`${path}.away`, path)));
        assert.ok(await deployment.check(), `segment ${index} is back`);
      }
    };
    await expectToPass([1], story, { snapshotLogBytes: 0 });
  });

test('T18: no file gives a wrong state at two voters', async () => {
  await expectToPass([1], (operator) => tryEachFile(operator, 'nodes', 2, 'close'), { snapshotLogBytes: 0 });
});

test.run();
