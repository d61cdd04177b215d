/** The smaller workloads, each with its model: locks, a queue, keys that expire, and stale reads. */
import { isDeepStrictEqual } from 'node:util';
import type { Prng } from '../../../../src/base/prng.ts';
import type { Entry } from '../../../../src/store/types.ts';
import { type Call, HOLD_MS } from '../harness/calls.ts';
import { type Clients, type Endpoint, isAnswered, isRefused, nameOf } from '../harness/clients.ts';
import { KEYS } from '../harness/host.ts';
import { releaseOf } from '../harness/ledger.ts';
import type { Loss } from '../harness/timeline.ts';
import type { Process } from '../system/world.ts';
import type { LedgerWorkload } from './ledger-workload.ts';
import type { Dump, Workload } from './workloads.ts';

const LOCK = '/{l}lock';
const QUEUE = '/{q}';
/** The store-backed ledger keeps its holds under this prefix. */
const HOLDS = `{${KEYS[0]}}~`;
const EXPIRING = `/${HOLDS}`;
const BULK = '/{bulk}';

/** Two callers compete for one lock. Tokens must rise, and the guarded writes must have the order of their tokens. */
export class LockWorkload implements Workload {
  readonly #clients: Clients;
  #holders: { token: number; revision: number | undefined; time: number }[] = [];

  constructor(clients: Clients) {
    this.#clients = clients;
  }

  lose({ time, repeatsTokens }: Loss): void {
    if (repeatsTokens) this.#holders = this.#holders.filter((holder) => holder.time <= time);
  }

  async round(): Promise<void> {
    const hold = () => this.#hold(this.#clients.pick());
    await this.#clients.coverage.during('locks', () => Promise.all([hold(), hold()]));
  }

  finish({ host }: Dump): Promise<void> {
    return this.#clients.operator.until(`node ${host.id} writes under a lock`, () => this.#hold(host));
  }

  /** Resolves with true if the guarded write was acknowledged. */
  async #hold(endpoint: Endpoint): Promise<boolean> {
    const { timeline, around } = this.#clients.operator;
    const began = timeline.now();
    const [outcome] = await this.#clients.send(endpoint, [{ name: 'lock', keys: [LOCK], values: ['1'] }]);
    if (!isAnswered(outcome) || !timeline.isIntactSince(began)) return false;
    const { token, revision } = outcome.result as { token: number; revision: number | undefined };
    for (const other of this.#holders) {
      if (other.token === token || (other.time < began && other.token > token))
        around.world.fail(`${nameOf(endpoint)} gets a fencing token that does not rise: ${token} after ${other.token}`);
      if (revision !== undefined && other.revision !== undefined && other.token < token !== other.revision < revision)
        around.world.fail(`a former holder of a lock has written: the tokens are ${token} and ${other.token}`);
    }
    this.#holders.push({ token, revision, time: timeline.now() });
    return revision !== undefined;
  }
}

/** Every job that was added must be done in the end, and none that was refused. A job may run twice. */
export class QueueWorkload implements Workload {
  readonly #clients: Clients;
  readonly #prng: Prng;
  /** `doneAt` is the time of the first reply which showed that the job had made its write. */
  #added: { value: string; time: number; doneAt: number }[] = [];
  /** The number of workers, and the last time at which one may have done a job without reporting it. */
  #workers = 0;
  #unreportedAt = 0;
  readonly #refused: string[] = [];
  #jobs = 0;

  constructor(clients: Clients, prng: Prng) {
    this.#clients = clients;
    this.#prng = prng;
  }

  /**
   * With holes, the removal of a job may survive the write that the job made after the mark. After a rollback, that can
   * also happen to a job that has not run yet.
   */
  lose({ time, hasHoles, repeatsTokens }: Loss): void {
    const isUncertain = this.#workers > 0 || this.#unreportedAt > time || repeatsTokens;
    this.#added = this.#added.filter(
      (job) => job.time <= time && (!hasHoles || job.doneAt <= time || (job.doneAt === Infinity && !isUncertain)),
    );
    for (const job of this.#added) if (job.doneAt > time) job.doneAt = Infinity;
  }

  async round(): Promise<void> {
    const { operator, coverage } = this.#clients;
    const [began, value] = [operator.timeline.now(), `${++this.#jobs}`];
    if (!this.#prng.chance(0.7)) return coverage.during('queues', () => this.#work());
    const call: Call = { name: 'addJob', keys: [QUEUE], values: [value] };
    const [outcome] = await coverage.during('queues', () => this.#clients.send(this.#clients.pick(), [call]));
    if (isRefused(outcome)) this.#refused.push(QUEUE + value);
    if (isAnswered(outcome) && operator.timeline.isIntactSince(began))
      this.#added.push({ value, time: operator.timeline.now(), doneAt: Infinity });
  }

  async #work(): Promise<void> {
    const { timeline } = this.#clients.operator;
    const began = timeline.now();
    this.#workers += 1;
    const [outcome] = await this.#clients.send(this.#clients.pick(), [{ name: 'work', keys: [QUEUE] }]);
    this.#workers -= 1;
    if (!isAnswered(outcome) || !timeline.isIntactSince(began)) this.#unreportedAt = timeline.now();
    else
      for (const job of this.#added)
        if ((outcome.result as string[]).includes(job.value)) job.doneAt = Math.min(job.doneAt, timeline.now());
  }

  async finish({ host }: Dump): Promise<void> {
    await this.#clients.operator.until('every job is done', async () => {
      const done = await this.#clients.insist<{ key: string }[]>(host, { name: 'list', keys: [QUEUE] });
      if (done.some(({ key }) => this.#refused.includes(key)))
        this.#clients.operator.around.world.fail('a job has run that was reported as not added');
      if (this.#added.every(({ value }) => done.some(({ key }) => key === QUEUE + value))) return true;
      await this.#clients.send(host, [{ name: 'work', keys: [QUEUE] }]);
      return false;
    });
  }
}

/** A key must exist while its lease is held, also after renewals, and disappear afterwards. */
export class LeaseWorkload implements Workload {
  readonly #clients: Clients;

  constructor(clients: Clients) {
    this.#clients = clients;
  }

  async round(): Promise<void> {
    const { operator, coverage } = this.#clients;
    const { world } = operator.around;
    const [began, endpoint] = [operator.timeline.now(), this.#clients.pick()];
    const count = world.prng.pick([1, 1, 1.5 * HOLD_MS]);
    const call: Call = { name: 'lease', keys: [`${EXPIRING}leased-${began}`], values: ['1'], count };
    const [{ result }] = await coverage.during('leases', () => this.#clients.send(endpoint, [call]));
    if (isDeepStrictEqual(result, { isPresent: false, isHeld: true }) && operator.timeline.isIntactSince(began))
      world.fail(`a key is gone although ${nameOf(endpoint)} holds its lease`);
  }

  finish(dump: Dump): Promise<void> {
    return untilExpired(this.#clients, dump);
  }
}

function untilExpired(clients: Clients, { host }: Dump): Promise<void> {
  const isEmpty = async (prefix: string) => (await clients.insist(host, { name: 'count', keys: [prefix] })) === 0;
  const haveExpired = async () => (await isEmpty(EXPIRING)) && isEmpty(HOLDS);
  return clients.operator.until('all short-lived keys have expired', haveExpired);
}

/**
 * More keys expire at once than one command removes, and calls arrive while they are being removed. No key may expire
 * early. It happens once per story, because the keys make every later snapshot larger.
 */
export class MassExpiry implements Workload {
  readonly #clients: Clients;
  readonly #prng: Prng;
  readonly #ledger: LedgerWorkload;
  #isDone = false;

  constructor(clients: Clients, prng: Prng, ledger: LedgerWorkload) {
    this.#clients = clients;
    this.#prng = prng;
    this.#ledger = ledger;
  }

  async round(): Promise<void> {
    if (!this.#isDone && this.#prng.chance(0.15)) await this.#clients.coverage.during('mass expiry', () => this.#run());
  }

  async #run(): Promise<void> {
    const clients = this.#clients;
    const { around, timeline, hasMachine, machine, network } = clients.operator;
    const { world } = around;
    const isStoreBacked = hasMachine && releaseOf(machine).kind === 'store';
    const [holds, ttlMs] = [isStoreBacked ? this.#prng.range(5000, 10_000) : 1200, this.#prng.range(200, 900)];
    const [began, startMs, endpoint] = [timeline.now(), world.now, clients.pick()];
    const keys = (): string[] => Array.from({ length: holds }, (_, at) => `${EXPIRING}${at}`);
    this.#isDone = isStoreBacked
      ? await this.#ledger.call(endpoint, KEYS[0], true, { holds, ttlMs })
      : isAnswered(
          (await clients.send(endpoint, [{ name: 'putMany', keys: keys(), values: ['1'], options: { ttlMs } }]))[0],
        );
    if (!this.#isDone) return;
    const prefix = isStoreBacked ? HOLDS : EXPIRING;
    const [{ result = holds }] = await clients.send(clients.pick(), [{ name: 'count', keys: [prefix] }]);
    // The clock of real processes advances only at events, and log time is rounded to milliseconds.
    if ((result as number) < holds) await world.sleep(0);
    if ((result as number) < holds && world.now + 2 < startMs + ttlMs && timeline.isIntactSince(began))
      world.fail(`keys have expired early: ${result} of ${holds} are left`);
    await world.sleep(Math.max(0, startMs + ttlMs - network.latencyMs - world.now));
    const calls: Promise<unknown>[] = [];
    for (let left = 16; left > 0; left--) {
      if (clients.operator.hasMachine) calls.push(this.#ledger.call(clients.pick(), KEYS[0], true));
      else calls.push(clients.send(clients.pick(), [{ name: 'put', keys: [`/{${KEYS[0]}}late`], values: ['1'] }]));
      await world.sleep(Math.max(0.3, network.latencyMs / 2));
    }
    await Promise.all(calls);
  }

  finish(dump: Dump): Promise<void> {
    return untilExpired(this.#clients, dump);
  }
}

const largeValue = (round: number): string => ''.padEnd(3000, `${round} `);

/** Writes enough bytes that logs and snapshots take a while to travel. The last acknowledged value must survive. */
export class LargeValues implements Workload {
  readonly #clients: Clients;
  #rounds = 0;
  #acknowledged: { round: number; time: number }[] = [];

  constructor(clients: Clients) {
    this.#clients = clients;
  }

  lose({ time }: Loss): void {
    this.#acknowledged = this.#acknowledged.filter((write) => write.time <= time);
  }

  async round(): Promise<void> {
    const { operator, coverage } = this.#clients;
    const [began, round] = [operator.timeline.now(), ++this.#rounds];
    const call: Call = { name: 'putMany', keys: [`${BULK}0`, `${BULK}1`], values: [largeValue(round)] };
    const [outcome] = await coverage.during('large values', () => this.#clients.send(this.#clients.pick(), [call]));
    if (isAnswered(outcome) && operator.timeline.isIntactSince(began))
      this.#acknowledged.push({ round, time: operator.timeline.now() });
  }

  async audit({ host }: Dump): Promise<void> {
    const entry = await this.#clients.insist<Entry<string> | undefined>(host, { name: 'get', keys: [`${BULK}0`] });
    const { world } = this.#clients.operator.around;
    const round = entry === undefined ? 0 : Number.parseInt(entry.value, 10);
    if (entry !== undefined && entry.value !== largeValue(round))
      world.fail(`node ${host.id} has a large value that was never written`);
    // A write with an unknown outcome may have been applied at any later time.
    const rounds = [0, ...this.#acknowledged.map((write) => write.round)];
    if (rounds.slice(0, -1).includes(round))
      world.fail(`node ${host.id} lacks an acknowledged large value: it has number ${round} of ${rounds.at(-1)}`);
  }
}

const STALE_READ: Call = { name: 'get', keys: [KEYS[0]], options: { consistency: 'stale' } };

/** Stale reads return written values, never go backward in one process, and catch up in the end. */
export class StaleReads implements Workload {
  readonly #clients: Clients;
  #revisions = new WeakMap<Process, number>();

  constructor(clients: Clients) {
    this.#clients = clients;
  }

  lose(): void {
    this.#revisions = new WeakMap();
  }

  async round(): Promise<void> {
    const { operator, coverage } = this.#clients;
    const [began, host] = [operator.timeline.now(), this.#clients.pick()];
    if (host === 'remote' || host.process === undefined) return;
    const { process } = host;
    const [outcome] = await coverage.during('stale reads', () => this.#clients.send(host, [STALE_READ]));
    if (!isAnswered(outcome) || process !== host.process || !operator.timeline.isIntactSince(began)) return;
    const entry = outcome.result as Entry<string> | undefined;
    const [before, revision] = [this.#revisions.get(process) ?? 0, entry?.revision ?? 0];
    if (entry !== undefined && !operator.around.history.wasWritten(KEYS[0], entry.value))
      operator.around.world.fail(
        `a stale read at node ${host.id} returns a value that was never written: ${entry.value}`,
      );
    if (revision < before)
      operator.around.world.fail(`stale reads at node ${host.id} go backward: from revision ${before} to ${revision}`);
    this.#revisions.set(process, revision);
  }

  finish({ host }: Dump): Promise<void> {
    const read = (call: Call) => this.#clients.insist(host, call);
    return this.#clients.operator.until(`a stale read at node ${host.id} is current`, async () =>
      isDeepStrictEqual(await read({ name: 'get', keys: [KEYS[0]] }), await read(STALE_READ)),
    );
  }
}
