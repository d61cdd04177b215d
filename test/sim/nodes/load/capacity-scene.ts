/** Plays the plan of a seed (capacity-plan.ts), and requires that no patient call fails and no healthy job starves. */
import type { SynodError } from '../../../../src/base/errors.ts';
import { Prng } from '../../../../src/base/prng.ts';
import { openClient } from '../../../../src/client/client.ts';
import { queue } from '../../../../src/client/recipes/index.ts';
import { kv } from '../../../../src/index.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { seedsFrom } from '../harness/simulate.ts';
import { Disk } from '../system/disk.ts';
import { Process } from '../system/world.ts';
import { type CallerPlan, drawPlan, LEADER_READER_LOAD, type Plan, type QueuePlan } from './capacity-plan.ts';
import { at, COSTLY_SETTINGS, type CostlyNode, costly, startCostlyNodes } from './costly-scene.ts';

const { default: machine } = await import(costly('store'));

const CALLS_MS = 8000;
const JOBS_MS = 14_000;
const JOB_GAP_MS = 250;
/** Healthy jobs are promised about half of the time, besides one wait for a long job. */
const HEALTHY_SHARE_MIN = 0.4;
const KEYS = seedsFrom(0, 16).map((number) => `k${number}`);

interface Job {
  ms: number;
  isHealthy?: boolean;
}

export const planOf = (seed: number): Plan => drawPlan(new Prng(seed).fork('capacity'));

export async function expectAllServed(seed: number, plan = planOf(seed)): Promise<void> {
  const play = async (operator: Operator): Promise<void> => {
    operator.around.trace(JSON.stringify(plan));
    operator.around.hasEndpoints = true;
    await new Scene(operator, await startCostlyNodes(operator), plan).play();
  };
  await expectToPass([seed], play, { ...COSTLY_SETTINGS, shards: plan.shards });
}

/** A handle, and the process that may call it. */
interface Endpoint {
  run<Result>(action: (handle: CostlyNode) => Promise<Result>): Promise<Result>;
  kill?(): void;
}

class Scene {
  readonly #operator;
  readonly #world;
  readonly #hosts;
  readonly #plan;
  /** The round trips of the processes of remote clients. */
  readonly #distances = new Map<Process, number>();
  readonly #faults: string[] = [];
  #ids = 0;

  constructor(operator: Operator, hosts: Host[], plan: Plan) {
    this.#operator = operator;
    this.#world = operator.around.world;
    this.#hosts = hosts;
    this.#plan = plan;
    // A client's whole round trip is spent on the way to the node.
    const meanMs = () => this.#distances.get(this.#world.current.process) ?? plan.peersRoundTripMs / 2;
    operator.network.latency = () => (0.95 + 0.1 * this.#world.prng.float()) * meanMs();
  }

  async play(): Promise<void> {
    const { callers, readers, queue } = this.#plan;
    const endpoints = await Promise.all(callers.map((caller) => this.#connect(caller)));
    if (queue !== undefined) await this.#makeSuspects(queue);
    const endMs = this.#world.now + CALLS_MS;
    await Promise.all([
      ...callers.map((caller, index) => endpoints[index].run((handle) => this.#call(handle, caller, index, endMs))),
      ...readers.map((reader) => this.#read(reader, endMs)),
      this.#stall(),
      queue && this.#work(queue),
    ]);
    if (this.#faults.length > 0) this.#world.fail(this.#faults.join('\n'));
  }

  #remote(host: Host, roundTripMs: number): Endpoint {
    const process = new Process(10 + this.#distances.size, new Disk());
    this.#distances.set(process, roundTripMs);
    let client: unknown;
    const open = () => (client ??= openClient({ url: host.url, machine })) as CostlyNode;
    return { run: (action) => host.execute(() => action(open()), process), kill: () => process.main.kill() };
  }

  /** The first calls of a handle open its connection and its sessions. */
  async #connect(caller: CallerPlan): Promise<Endpoint> {
    const host = this.#hosts[caller.host];
    const endpoint: Endpoint =
      caller.roundTripMs === undefined ? { run: (action) => at(host, action) } : this.#remote(host, caller.roundTripMs);
    for (const _ of seedsFrom(0, 2))
      await endpoint.run((handle) => Promise.all(KEYS.map((key) => this.#send(handle, caller, key, 0, {}))));
    return endpoint;
  }

  #send(handle: CostlyNode, { kind }: CallerPlan, key: string, ms: number, options: object): Promise<unknown> {
    if (kind === 'put') return kv(handle as never).put(key, 'x', options);
    if (kind === 'query') return handle.read(key, { ms }, options);
    return handle.propose(key, { ms }, kind === 'command' ? options : { ...options, id: `id-${this.#ids++}` });
  }

  async #call(handle: CostlyNode, caller: CallerPlan, index: number, endMs: number): Promise<void> {
    const [world, { costMs, stallMs, peersRoundTripMs, readers }] = [this.#world, this.#plan];
    const prng = world.prng.fork(`caller ${index}`);
    const routeMs = (caller.roundTripMs ?? 0) + 2 * peersRoundTripMs;
    // Readers take the time that a costly query needs, and make their node lag.
    const hasReaders = readers.some(({ host }) => host === caller.host);
    const isDisplaced = hasReaders && caller.host > 0;
    const ms = isDisplaced && caller.kind === 'query' ? 0 : costMs;
    const timeout = 1000 + 8 * routeMs + 2 * stallMs + (isDisplaced ? 3000 : 0);
    const shared = new AbortController().signal;
    // A client cannot tell a node that readers saturate from an overloaded shard, so it may take the limit of a hasty
    // signal for that of other signals. The manual's remedy is a timeout.
    const mayBeGuessed =
      isDisplaced && caller.roundTripMs !== undefined && caller.hastyShare > 0 && caller.hastyLimit === 'signal';
    const remedy = mayBeGuessed ? { timeout: 30_000 } : {};
    const patiences = {
      default: () => ({}),
      timeout: () => ({ timeout }),
      'long signal': () => ({ signal: AbortSignal.timeout(30_000), ...remedy }),
      'idle signal': () => ({ signal: new AbortController().signal, ...remedy }),
      'shared signal': () => ({ signal: shared }),
    };
    const made: Promise<unknown>[] = [];
    const errors: string[] = [];
    for (; world.now < endMs; await world.sleep(((0.5 + prng.float()) * 1000) / caller.perSecond)) {
      const send = (options: object) => this.#send(handle, caller, prng.pick(KEYS), ms, options);
      if (prng.chance(caller.hastyShare)) {
        const limit = Math.ceil((0.5 + 2 * prng.float()) * (routeMs + prng.pick([1, 4]) * costMs));
        const options = caller.hastyLimit === 'signal' ? { signal: AbortSignal.timeout(limit) } : { timeout: limit };
        made.push(send(options).catch(() => {}));
      } else {
        const patience = prng.pick(caller.patiences);
        const note = ({ message }: SynodError) => errors.push(`(${patience}, at ${world.now | 0} ms) ${message}`);
        made.push(send(patiences[patience]()).catch(note));
      }
    }
    await Promise.all(made);
    if (errors.length > 0)
      this.#faults.push(`${errors.length} patient calls of ${made.length} failed at caller ${index}: ${errors[0]}`);
  }

  async #read({ host, count, costMs }: Plan['readers'][0], endMs: number): Promise<void> {
    const world = this.#world;
    const loop = async (node: CostlyNode, key: string): Promise<void> => {
      while (world.now < endMs) {
        await node.read(key, { ms: costMs }, { consistency: 'stale', timeout: 60_000 });
        if (host === 0) await world.sleep(costMs / LEADER_READER_LOAD);
      }
    };
    await at(this.#hosts[host], (node) => Promise.all(KEYS.slice(0, count).map((key) => loop(node, key))));
  }

  async #stall(): Promise<void> {
    const [world, { stallMs, stalled }] = [this.#world, this.#plan];
    if (stallMs === 0) return;
    await world.sleep(CALLS_MS / 3);
    const [endMs, processes] = [world.now + stallMs, this.#hosts.map(({ process }) => process as Process)];
    for (; world.now < endMs; await world.sleep(10))
      for (const process of processes)
        if (stalled === 'disks') process.flushMs = endMs - world.now;
        else world.pause(process);
    for (const process of processes) {
      process.flushMs = 0;
      world.resume(process);
    }
  }

  #add(job: Job): Promise<unknown> {
    return at(this.#hosts[0], (node) => queue<Job>(node as never, 'jobs').add(job));
  }

  /** Starts a worker in a process of its own, and returns a function that kills it. */
  #startWorker(concurrency: number, ttlMs: number, work: (job: Job) => Promise<void>): () => void {
    const worker = this.#remote(this.#hosts[0], 1);
    const run = (client: CostlyNode) =>
      queue<Job>(client as never, 'jobs').process(({ value }) => work(value), { concurrency, ttlMs });
    worker.run(run).catch(() => {});
    return () => worker.kill?.();
  }

  async #makeSuspects({ kills, suspects, suspectMs, longJobs }: QueuePlan): Promise<void> {
    for (const _ of seedsFrom(0, suspects)) await this.#add({ ms: suspectMs });
    for (const _ of seedsFrom(0, kills)) {
      let begun = 0;
      const kill = this.#startWorker(suspects, 600, () => new Promise(() => begun++));
      await this.#operator.until('the worker has begun all jobs', () => begun >= suspects);
      kill();
      await this.#world.sleep(800);
    }
    for (const _ of seedsFrom(0, longJobs)) await this.#add({ ms: 10 * JOBS_MS });
  }

  async #work({ ttlMs, suspects, longJobs }: QueuePlan): Promise<void> {
    const [world, beganMs] = [this.#world, this.#world.now];
    const servedPeriods = new Set<number>();
    let waiting = 0;
    const kill = this.#startWorker(suspects + longJobs + 4, ttlMs, ({ ms, isHealthy }) => {
      if (isHealthy) servedPeriods.add(Math.floor((world.now - beganMs) / (2 * JOB_GAP_MS)));
      if (isHealthy) waiting -= 1;
      return world.sleep(ms);
    });
    const added: Promise<unknown>[] = [];
    for (; world.now < beganMs + JOBS_MS; await world.sleep(JOB_GAP_MS)) {
      waiting += 1;
      added.push(this.#add({ ms: 10, isHealthy: true }));
    }
    const share = (servedPeriods.size * 2 * JOB_GAP_MS) / (JOBS_MS - (longJobs > 0 ? ttlMs : 0));
    if (share < HEALTHY_SHARE_MIN) this.#faults.push(`healthy jobs began in only ${share.toFixed(2)} of the time`);
    await Promise.all(added);
    await this.#operator.until('all healthy jobs have begun', () => waiting <= 0, 2 * ttlMs);
    kill();
  }
}
