/** The smaller workloads, each with its model: locks, a queue, keys that expire, and stale reads. */
import { isDeepStrictEqual } from 'node:util';
import type { Prng } from '../../../src/base/prng.ts';
import type { Entry } from '../../../src/client/store/types.ts';
import { type Call, HOLD_MS } from './calls.ts';
import { type Clients, isAnswered, isRefused, nameOf } from './clients.ts';
import { KEYS } from './host.ts';
import { releaseOf } from './ledger.ts';
import type { LedgerWorkload } from './ledger-workload.ts';
import type { Loss } from './timeline.ts';
import type { Dump, Workload } from './workloads.ts';
import type { Process } from './world.ts';

const LOCK = '{l}lock';
const QUEUE = '{q}';
/** The store-backed ledger keeps its holds under this prefix too. */
const EXPIRING = `{${KEYS[0]}}~`;
const BULK = '{bulk}';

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
    await this.#clients.coverage.during('locks', () => Promise.all([this.#hold(), this.#hold()]));
  }

  async #hold(): Promise<void> {
    const { timeline, around } = this.#clients.operator;
    const [began, endpoint] = [timeline.now(), this.#clients.pick()];
    const [outcome] = await this.#clients.send(endpoint, [{ name: 'lock', keys: [LOCK], values: ['1'] }]);
    if (!isAnswered(outcome) || !timeline.isIntactSince(began)) return;
    const { token, revision } = outcome.result as { token: number; revision: number | undefined };
    for (const other of this.#holders) {
      if (other.token === token || (other.time < began && other.token > token))
        around.world.fail(`${nameOf(endpoint)} gets a fencing token that does not rise: ${token} after ${other.token}`);
      if (revision !== undefined && other.revision !== undefined && other.token < token !== other.revision < revision)
        around.world.fail(`a former holder of a lock has written: the tokens are ${token} and ${other.token}`);
    }
    this.#holders.push({ token, revision, time: timeline.now() });
  }
}

/** Every job that was added must be done in the end, and none that was refused. A job may run twice. */
export class QueueWorkload implements Workload {
  readonly #clients: Clients;
  readonly #prng: Prng;
  #added: { value: string; time: number }[] = [];
  readonly #refused: string[] = [];
  #jobs = 0;

  constructor(clients: Clients, prng: Prng) {
    this.#clients = clients;
    this.#prng = prng;
  }

  /** With holes, the removal of a job may survive the write that the job made. */
  lose({ time, hasHoles }: Loss): void {
    this.#added = this.#added.filter((job) => job.time <= time && !hasHoles);
  }

  async round(): Promise<void> {
    const { operator, coverage } = this.#clients;
    const [began, value] = [operator.timeline.now(), `${++this.#jobs}`];
    const call: Call = { name: this.#prng.chance(0.7) ? 'addJob' : 'work', keys: [QUEUE], values: [value] };
    const [outcome] = await coverage.during('queues', () => this.#clients.send(this.#clients.pick(), [call]));
    if (call.name === 'addJob' && isRefused(outcome)) this.#refused.push(QUEUE + value);
    if (call.name === 'addJob' && isAnswered(outcome) && operator.timeline.isIntactSince(began))
      this.#added.push({ value, time: operator.timeline.now() });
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
  const count = () => clients.insist<number>(host, { name: 'count', keys: [EXPIRING] });
  return clients.operator.until('all short-lived keys have expired', async () => (await count()) === 0);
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
    const [{ result = holds }] = await clients.send(clients.pick(), [{ name: 'count', keys: [EXPIRING] }]);
    // Log time is rounded to milliseconds.
    if ((result as number) < holds && world.now + 2 < startMs + ttlMs && timeline.isIntactSince(began))
      world.fail(`keys have expired early: ${result} of ${holds} are left`);
    await world.sleep(Math.max(0, startMs + ttlMs - network.latencyMs - world.now));
    const calls: Promise<unknown>[] = [];
    for (let left = 16; left > 0; left--) {
      if (clients.operator.hasMachine) calls.push(this.#ledger.call(clients.pick(), KEYS[0], true));
      else calls.push(clients.send(clients.pick(), [{ name: 'put', keys: [`{${KEYS[0]}}late`], values: ['1'] }]));
      await world.sleep(Math.max(0.3, network.latencyMs / 2));
    }
    await Promise.all(calls);
  }

  finish(dump: Dump): Promise<void> {
    return untilExpired(this.#clients, dump);
  }
}

const largeValue = (round: number): string => ''.padEnd(3000, `${round} `);

/** Writes enough bytes that logs and snapshots take a while to travel. */
export class LargeValues implements Workload {
  readonly #clients: Clients;
  #rounds = 0;

  constructor(clients: Clients) {
    this.#clients = clients;
  }

  async round(): Promise<void> {
    const call: Call = { name: 'putMany', keys: [`${BULK}0`, `${BULK}1`], values: [largeValue(++this.#rounds)] };
    await this.#clients.coverage.during('large values', () => this.#clients.send(this.#clients.pick(), [call]));
  }

  async audit({ host }: Dump): Promise<void> {
    const entry = await this.#clients.insist<Entry<string> | undefined>(host, { name: 'get', keys: [`${BULK}0`] });
    if (entry !== undefined && entry.value !== largeValue(Number.parseInt(entry.value, 10)))
      this.#clients.operator.around.world.fail(`node ${host.id} has a large value that was never written`);
  }
}

/** Stale reads in one process must never go backward. */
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
    const call: Call = { name: 'get', keys: [KEYS[0]], options: { consistency: 'stale' } };
    const [outcome] = await coverage.during('stale reads', () => this.#clients.send(host, [call]));
    if (!isAnswered(outcome) || process !== host.process || !operator.timeline.isIntactSince(began)) return;
    const [before = 0, { revision = 0 } = {}] = [
      this.#revisions.get(process),
      outcome.result as Entry<string> | undefined,
    ];
    if (revision < before)
      operator.around.world.fail(`stale reads at node ${host.id} go backward: from revision ${before} to ${revision}`);
    this.#revisions.set(process, revision);
  }
}
