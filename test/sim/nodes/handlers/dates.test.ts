/**
 * Crosses keys that have a date with each fault of guarantees.md, and with steps of the wall clock. Throughout, no key
 * may vanish more than 100 ms before its date, and no linearizable or lease read may return one over a second after it.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { loadHostedMachine } from '../../../../src/machine/hosting/load.ts';
import { acceptDirectory } from '../../../../src/storage/datadir/accept.ts';
import { kv } from '../../../../src/store/open.ts';
import { effort } from '../../../support/effort.ts';
import { interrupt } from '../episodes/episodes.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { damageLog, launch, leaderFirst, propose, shardAt, startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';
import type { Process } from '../system/world.ts';

const KEYS = 30;
const APART_MS = 400;
const FAULT_MS = 4000;

const sum = (query: string): string => new URL(`../machines/sum-machine.js?${query}&version=1`, import.meta.url).href;
const [MACHINE, DEVIATING, OTHER_DEVIATING] = [1, 2, 3].map((factor) => sum(`kind=store&factor=${factor}`));
/** Only a throw in a plain state stops a shard. */
const [PLAIN, THROWING] = ['', '&fails'].map((query) => sum(`kind=plain&factor=1${query}`));
const OTHER_MACHINE = new URL('../machines/promise-machine.js?plain', import.meta.url).href;

class DatedKeys {
  readonly #operator: Operator;
  #firstMs = 0;
  #highestWallMs = 0;
  answers = 0;
  isReading = true;

  constructor(operator: Operator) {
    this.#operator = operator;
  }

  get isOver(): boolean {
    return Date.now() > this.#dateOf(KEYS) + 1000;
  }

  #dateOf(key: number): number {
    return this.#firstMs + key * APART_MS;
  }

  async write({ node }: Host): Promise<void> {
    const store = kv(node as NonNullable<Host['node']>);
    this.#firstMs = Date.now() + 1000;
    await store.put('permanent', 'damaged-here');
    await Promise.all(seedsFrom(0, KEYS).map((key) => store.put(`${key}`, 'code', { expiresAt: this.#dateOf(key) })));
  }

  stepClock(ms: number): void {
    this.#highestWallMs = Date.now();
    this.#operator.around.world.wallStepMs += ms;
  }

  /** Keeps reading the last key that must be gone, and the first that must still exist. */
  async watch(host: Host): Promise<void> {
    const { world } = this.#operator.around;
    while (this.isReading) {
      const overdue = Math.floor((Date.now() - 1001 - this.#firstMs) / APART_MS);
      void this.#check(host, Math.min(overdue, KEYS - 1));
      void this.#check(host, Math.ceil((Math.max(Date.now(), this.#highestWallMs) + 150 - this.#firstMs) / APART_MS));
      await world.sleep(100 + 100 * world.prng.float());
    }
  }

  async #check(host: Host, key: number): Promise<void> {
    if (key < 0 || key >= KEYS) return;
    const { world } = this.#operator.around;
    const lateMs = Date.now() - this.#dateOf(key);
    const found = await has(host, `${key}`, world.prng.pick(['linearizable', 'lease'] as const));
    const earlyMs = this.#dateOf(key) - Math.max(Date.now(), this.#highestWallMs);
    if (found !== undefined) this.answers += 1;
    if (found === true && lateMs > 1000) world.fail(`node ${host.id} returns a key ${lateMs} ms after its date`);
    if (found === false && earlyMs > 100) world.fail(`node ${host.id} lacks a key ${earlyMs} ms before its date`);
  }
}

/** Resolves with undefined if the read fails. */
async function has(host: Host, key: string, consistency: 'linearizable' | 'lease'): Promise<boolean | undefined> {
  const { node } = host;
  if (node === undefined) return undefined;
  return host.execute(() => kv(node).get(key, { consistency, timeout: 6000 })).then(Boolean, () => undefined);
}

interface Scene {
  operator: Operator;
  /** The leader comes first. */
  hosts: Host[];
  keys: DatedKeys;
  wait(ms?: number): Promise<void>;
}

async function restart({ operator, wait }: Scene, hosts: Host[], how: 'kill' | 'power cut', meanwhile?: () => unknown) {
  for (const host of hosts) await host.stop(how);
  await meanwhile?.();
  await wait();
  for (const host of hosts) await launch(operator, host, MACHINE);
}

async function interrupted({ operator, wait }: Scene, hosts: Host[], how: 'pause' | 'isolate'): Promise<void> {
  const ends = hosts.map((host) => interrupt(operator, host, how));
  await wait();
  for (const end of ends) end();
}

function failWrites(hosts: Host[], code: string, errno: number): void {
  for (const { process } of hosts)
    (process as Process).beforeWrite = () => {
      throw Object.assign(new Error(code), { code, errno });
    };
}

async function failing(scene: Scene, hosts: Host[], code: string, errno: number): Promise<void> {
  failWrites(hosts, code, errno);
  await scene.wait();
  await restart({ ...scene, wait: async () => {} }, hosts, 'kill');
}

/** Each write of the log blocks its thread. */
async function slowDisks({ operator, wait }: Scene, hosts: Host[], ms: number): Promise<void> {
  const { world } = operator.around;
  for (const process of hosts.map((host) => host.process as Process))
    process.beforeWrite = () => {
      const [writer, end] = [world.current, world.now + ms];
      process.blockedUntil = (thread) => (thread === writer ? end : 0);
    };
  await wait();
  for (const { process } of hosts) (process as Process).beforeWrite = undefined;
}

async function rollBack(scene: Scene, hosts: Host[], isVolume: boolean): Promise<void> {
  const copies = hosts.map((host) => host.copy());
  await scene.wait(2000);
  await restart(scene, hosts, 'kill', () => {
    for (const [index, host] of hosts.entries()) host.putBack(copies[index], isVolume);
  });
}

async function deploy({ operator, hosts, wait }: Scene, machines: string[]): Promise<void> {
  for (const [index, machine] of machines.entries()) {
    await hosts[index].stop('close');
    await launch(operator, hosts[index], machine);
  }
  await propose(hosts[2], 7);
  await wait();
  assert.ok(
    hosts.some((host) => shardAt(host).error),
    'a replica has stopped',
  );
}

/** After this fault, the shard stays stopped. */
const NO_MAJORITY = 'no majority agrees on the results';

const THROW = 'the machine throws at one node';

const FAULTS: Record<string, (scene: Scene) => Promise<unknown>> = {
  'the wall clock steps forward': async ({ keys }) => keys.stepClock(5000),
  'the wall clock steps back': async ({ keys }) => keys.stepClock(-5000),
  'all hosts are paused': (scene) => interrupted(scene, scene.hosts, 'pause'),
  'the leader is paused': (scene) => interrupted(scene, [scene.hosts[0]], 'pause'),
  'the leader is cut off': (scene) => interrupted(scene, [scene.hosts[0]], 'isolate'),
  'a worker thread crashes': ({ hosts: [leader] }) => leader.execute(() => leader.crashWorker()),
  'the leader is killed': (scene) => restart(scene, [scene.hosts[0]], 'kill'),
  'the power fails': (scene) => restart(scene, scene.hosts, 'power cut'),
  'a write fails': (scene) => failing(scene, [scene.hosts[0]], 'EIO', -5),
  'a disk is full': (scene) => failing(scene, [scene.hosts[0]], 'ENOSPC', -28),
  'all disks are full': (scene) => failing(scene, scene.hosts, 'ENOSPC', -28),
  'one disk is slow': (scene) => slowDisks(scene, [scene.hosts[0]], 1500),
  'all disks are slow': (scene) => slowDisks(scene, scene.hosts, 300),
  'a log is damaged': (scene) =>
    restart(scene, [scene.hosts[0]], 'kill', () => damageLog(scene.hosts[0], 'damaged-here')),
  'a directory is replaced by an old copy': (scene) => rollBack(scene, [scene.hosts[0]], false),
  'a volume is rolled back': (scene) => rollBack(scene, [scene.hosts[0]], true),
  'two volumes are rolled back, so that the logs differ': async (scene) => {
    const [ahead, ...others] = scene.hosts;
    const copies = others.map((host) => host.copy());
    await scene.wait(2000);
    await ahead.stop('kill');
    await restart({ ...scene, wait: async () => {} }, others, 'kill', () => {
      for (const [index, host] of others.entries()) host.putBack(copies[index], true);
    });
    await scene.wait();
    await launch(scene.operator, ahead);
  },
  'a member misses a membership change': (scene) =>
    restart(scene, [scene.hosts[0]], 'kill', async () => {
      const standbys = [await scene.operator.offer()];
      await scene.operator.change(scene.hosts[1], { voters: scene.hosts, standbys });
    }),
  '`synod accept` excludes a member': async (scene) => {
    const [accepted, , gone] = scene.hosts;
    await gone.stop('kill');
    await restart(scene, [accepted], 'kill', async () => {
      accepted.putBack(accepted.copy(), false);
      await accepted.tool(() => acceptDirectory(accepted.paths.directory, { without: [gone.id] }));
    });
  },
  'one replica computes other results': (scene) => deploy(scene, [DEVIATING]),
  [NO_MAJORITY]: (scene) => deploy(scene, [DEVIATING, OTHER_DEVIATING]),
  [THROW]: (scene) => deploy(scene, [THROWING]),
  'a start is refused': (scene) =>
    restart(scene, [scene.hosts[0]], 'kill', async () => {
      await launch(scene.operator, scene.hosts[0], OTHER_MACHINE);
      assert.ok(scene.hosts[0].failure);
    }),
  'a follower is slow': async ({ operator, hosts, wait }) => {
    operator.network.slow.set(hosts[1].id, 0.5);
    await wait();
    operator.network.slow.clear();
  },
};

const test = suite('sim node dates');
/** With short effort, only these faults are tried. */
const PLAINEST = /wall clock|paused|cut off|power|full/;

for (const [name, inject] of Object.entries(FAULTS))
  (PLAINEST.test(name) ? test : effort(test.skip, test))(`dates hold if ${name}`, async () => {
    for (const url of [DEVIATING, OTHER_DEVIATING, THROWING, OTHER_MACHINE]) await loadHostedMachine(url);
    const script = async (operator: Operator): Promise<void> => {
      const wait = (ms = FAULT_MS): Promise<void> => operator.around.world.sleep(ms);
      const hosts = leaderFirst(await startVoters(operator, 3));
      const keys = new DatedKeys(operator);
      await hosts[0].execute(() => keys.write(hosts[0]));
      const readers = hosts.map((host) => keys.watch(host));
      await wait(1500);
      await inject({ operator, hosts, keys, wait });
      await operator.until('all dates have passed', () => keys.isOver);
      keys.isReading = false;
      await Promise.all(readers);
      assert.ok(keys.answers > 20, `only ${keys.answers} reads were answered`);
      if (name === NO_MAJORITY) return;
      await operator.until(
        'the permanent key is read',
        async () => (await has(hosts[1], 'permanent', 'lease')) === true,
      );
      assert.is(await has(hosts[1], `${KEYS - 1}`, 'linearizable'), false);
    };
    await expectToPass(seedsFrom(1, effort(1, 5)), script, {
      shards: 1,
      snapshotLogBytes: 0,
      machine: name === THROW ? PLAIN : MACHINE,
    });
  });

test.run();
