/**
 * Runs the workloads and the disturbances of a story in the background of its episodes, and audits the nodes' data
 * between two episodes.
 */
import { isDeepStrictEqual } from 'node:util';
import type { Prng } from '../../../../src/base/prng.ts';
import type { Node } from '../../../../src/handles/node.ts';
import type { Entry, KeyedEntry } from '../../../../src/store/types.ts';
import type { Clients } from '../harness/clients.ts';
import { type Host, Killed } from '../harness/host.ts';
import type { Loss } from '../harness/timeline.ts';
import { BankWorkload } from './bank-workload.ts';
import { ContentionWorkload } from './contention-workload.ts';
import { CostWorkload } from './cost-workload.ts';
import { DropWorkload } from './drop-workload.ts';
import { GrantWorkload } from './grant-workload.ts';
import { LedgerWorkload } from './ledger-workload.ts';
import { NoticeWorkload } from './notice-workload.ts';
import { LargeValues, LeaseWorkload, LockWorkload, MassExpiry, QueueWorkload, StaleReads } from './recipe-workloads.ts';
import { StoreWorkload } from './store-workload.ts';
import { TenantWorkload } from './tenant-workload.ts';

/** The longest pauses between two rounds of a workload, and between two disturbances of one kind, in milliseconds. */
const THINK_MS = 500;
const CALM_MS = 3000;
/** The pauses are longer once no node has been started or stopped for this long. */
const QUIET_AFTER_MS = 1500;
/** A worker that crashes again and again is restarted ever later, so the cluster would rightly stall. */
const CRASHES_MAX = 4;
const LARGE_WRITE_VALUES = 16;

/** The keys of the store workload, as one node has returned them. */
export interface Dump {
  host: Host;
  entries: ReadonlyMap<string, Entry<string>>;
}

export interface Workload {
  /** Makes a few calls, and checks their replies. */
  round(): Promise<void>;
  /** Forgets what a loss may have taken. */
  lose?(loss: Loss): void;
  /** Checks that a node has all that was acknowledged. No round runs meanwhile. */
  audit?(dump: Dump): Promise<void>;
  /** Checks what must hold in the end. */
  finish?(dump: Dump): Promise<void>;
}

type Disturbance = (node: Node, host: Host, prng: Prng) => void;

const DISTURBANCES: Readonly<Record<string, Disturbance>> = {
  snapshots: (node, _host, prng) => node.snapshot(prng.range(0, node.status().shards.length)),
  'worker crashes': (_node, host) => host.crashWorker(),
  'leader transfers': (node, _host, prng) => {
    const { shards, members } = node.status();
    const shard = prng.range(0, shards.length);
    const successor = prng.pick(members);
    if (shards[shard].role === 'leader' && successor.votes) node.transferLeadership(shard, successor.id);
  },
};

export class Workloads {
  readonly ledger: LedgerWorkload;
  readonly #clients: Clients;
  readonly #all: Workload[];
  readonly #prng: Prng;
  #writes = 0;
  #crashes = 0;
  #running = 0;
  #holds = 0;

  constructor(clients: Clients, prng: Prng) {
    this.#clients = clients;
    this.#prng = prng;
    this.ledger = new LedgerWorkload(clients, prng.fork('ledger'));
    const byFeature: Record<string, Workload> = {
      store: new StoreWorkload(clients, prng.fork('store')),
      'machine calls': this.ledger,
      transactions: new ContentionWorkload(clients, prng.fork('contention')),
      messages: new BankWorkload(clients, prng.fork('bank')),
      locks: new LockWorkload(clients),
      queues: new QueueWorkload(clients, prng.fork('queue')),
      leases: new LeaseWorkload(clients),
      'mass expiry': new MassExpiry(clients, prng.fork('expiry'), this.ledger),
      'large values': new LargeValues(clients),
      grants: new GrantWorkload(clients),
      notices: new NoticeWorkload(clients),
      costs: new CostWorkload(clients, prng.fork('costs'), this.ledger),
      'stale reads': new StaleReads(clients),
      ...(clients.features.has('partitions') && { partitions: new TenantWorkload(clients, prng.fork('tenants')) }),
    };
    this.#all = Object.keys(byFeature).flatMap((name) => (clients.features.has(name) ? [byFeature[name]] : []));
    if (clients.features.has('partitions')) {
      byFeature['drops'] = new DropWorkload(clients, prng.fork('drops'));
      this.#all.push(byFeature['drops']);
    }
    clients.operator.timeline.listeners.push((loss) => {
      for (const workload of Object.values(byFeature)) workload.lose?.(loss);
    });
  }

  start(): void {
    const { features, coverage, operator } = this.#clients;
    for (const workload of this.#all)
      this.#repeat(
        workload instanceof StoreWorkload || workload instanceof TenantWorkload ? THINK_MS / 3 : THINK_MS,
        () => workload.round(),
      );
    for (const name of Object.keys(DISTURBANCES).filter((one) => features.has(one)))
      this.#repeat(operator.allow(CALM_MS), () => this.#disturb(name));
    if (features.has('connection resets'))
      this.#repeat(CALM_MS, () => coverage.during('connection resets', async () => operator.network.resetOne()));
  }

  #repeat(pauseMs: number, round: () => Promise<void>): void {
    const { around } = this.#clients.operator;
    const { world } = around;
    const loop = async (): Promise<void> => {
      for (;;) {
        // Most steps of an episode are short, and the long ones are waits in which little changes.
        const isLate = world.now - around.lastStepMs > QUIET_AFTER_MS;
        await world.sleep((isLate ? 4 : 1) * pauseMs * this.#prng.float());
        if (this.#holds > 0) continue;
        this.#running += 1;
        await round();
        this.#running -= 1;
      }
    };
    loop().catch((error: Error) => world.fail(String(error.stack)));
  }

  async #disturb(name: string): Promise<void> {
    const { operator, coverage } = this.#clients;
    const host = this.#prng.pick(operator.members);
    if (host.node === undefined || host.isFaulty) return;
    if (name === 'worker crashes' && ++this.#crashes > CRASHES_MAX) return;
    const disturb = (): void => host.node && DISTURBANCES[name](host.node, host, this.#prng);
    await coverage.during(name, async () => {
      await host.execute(disturb).catch((error: { code?: string }) => {
        if (!(error instanceof Killed) && error.code !== 'ERR_SYNOD_NO_LEADER') throw error;
      });
      await operator.around.world.sleep(100);
    });
  }

  /** Writes a new key through `host`, which every audit compares. A large write takes a while to travel. */
  async write(host: Host, isLarge: boolean): Promise<void> {
    const keys = [`/{s}${++this.#writes}`, ...new Array<string>(isLarge ? LARGE_WRITE_VALUES : 0).fill('/{bulk}')];
    await this.#clients.send(host, [{ name: 'putMany', keys, values: [isLarge ? 'x'.repeat(3000) : '1'] }]);
  }

  /** Runs `action` while no workload has a call in flight. */
  async paused(action: () => Promise<void>): Promise<void> {
    this.#holds += 1;
    await this.#clients.operator.until('all calls have ended', () => this.#running === 0);
    await action();
    this.#holds -= 1;
  }

  async #dump(host: Host): Promise<Dump> {
    const listed = await this.#clients.insist<KeyedEntry<string, string>[]>(host, { name: 'list', keys: ['/{s'] });
    return { host, entries: new Map(listed.map(({ key, value, revision }) => [key, { value, revision }])) };
  }

  /** Requires that the hosts give the same answers, and that these contain all that must have survived. */
  audit(hosts: readonly Host[]): Promise<void> {
    return this.paused(async () => {
      const first = await this.#dump(hosts[0]);
      for (const host of hosts.slice(1)) {
        const { entries } = await this.#dump(host);
        // A write with an unknown outcome may have been applied in between.
        if (isDeepStrictEqual(entries, first.entries)) continue;
        if (isDeepStrictEqual((await this.#dump(hosts[0])).entries, first.entries))
          this.#clients.operator.around.world.fail(
            `nodes ${hosts[0].id} and ${host.id} answer from different histories`,
          );
      }
      for (const workload of this.#all) await workload.audit?.(first);
    });
  }

  /** Ends the workloads, and checks their final state. */
  async finish(host: Host): Promise<void> {
    this.#holds += 1;
    await this.paused(async () => {
      const dump = await this.#dump(host);
      for (const workload of this.#all) await workload.finish?.(dump);
    });
    this.#clients.closeRemote();
  }
}
