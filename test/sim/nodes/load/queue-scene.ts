/** A job queue in virtual time. Its workers are simulated processes, and its shard is one kv machine at a distance. */
import { queue } from '../../../../src/store/recipes/queue.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';
import { Disk } from '../system/disk.ts';
import { System } from '../system/system.ts';
import { Process, World } from '../system/world.ts';

/** The interval at which `feed` adds jobs. */
const FEED_MS = 50;

export interface SceneJob {
  ms: number;
  /**
   * True if the job kills its process after `ms`, as soon as no command of that process is in flight. A crash between a
   * suspect's claim and its refund is a documented limit.
   */
  isBad?: boolean;
  starts: { atMs: number; attempt: number }[];
  isDone: boolean;
}

interface Settings {
  ttlMs?: number;
  attemptsMax?: number;
  roundTripMs?: number;
  seed?: number;
}

export class QueueScene {
  readonly world: World;
  readonly ttlMs: number;
  readonly jobs: SceneJob[] = [];
  readonly #fed: SceneJob[] = [];
  readonly #cluster = new KvCluster();
  readonly #attemptsMax: number;
  readonly #roundTripMs: number;
  readonly queue;
  #feedStartMs = 0;

  constructor(world: World, { ttlMs = 6000, attemptsMax = 10, roundTripMs = 2 }: Settings) {
    this.world = world;
    this.ttlMs = ttlMs;
    this.#attemptsMax = attemptsMax;
    this.#roundTripMs = roundTripMs;
    this.#cluster.advance(1 - this.#cluster.logTimeMs);
    this.queue = this.#open(0);
  }

  #open(roundTripMs: number, inFlight = { commands: 0 }) {
    const travel = async (call: () => Uint8Array): Promise<Uint8Array> => {
      await this.world.sleep(roundTripMs / 2);
      this.#cluster.elapse();
      const reply = call().slice();
      await this.world.sleep(roundTripMs / 2);
      return reply;
    };
    const host = this.#cluster.process();
    host.propose = (key, command) => {
      inFlight.commands += 1;
      return travel(() => this.#cluster.apply(key, command)).finally(() => (inFlight.commands -= 1));
    };
    host.read = (key, query) => travel(() => this.#cluster.query(key, query));
    return queue<number>(host, 'jobs', { attemptsMax: this.#attemptsMax });
  }

  async add(ms: number, isBad = false): Promise<SceneJob> {
    const job = { ms, isBad, starts: [], isDone: false };
    await this.queue.add(this.jobs.push(job) - 1);
    return job;
  }

  /** Adds jobs to a queue that has no worker yet, and kills two workers that have claimed them. */
  async addSuspects(durationsMs: number[]): Promise<SceneJob[]> {
    const suspects = [];
    for (const ms of durationsMs) suspects.push(await this.add(ms));
    for (let kills = 0; kills < 2; kills++) {
      let left = suspects.length;
      const { main } = new Process(1, new Disk());
      const work = () => new Promise<void>(() => --left === 0 && main.kill());
      const options = { concurrency: left, ttlMs: this.ttlMs };
      this.world.schedule(main, 0, () => void this.#open(0).process(work, options));
      await this.until(() => main.isDead);
      await this.world.sleep(this.ttlMs);
    }
    return suspects;
  }

  /** Starts a worker, which is replaced whenever a job kills it. Returns a function that closes it. */
  startWorker(concurrency: number, roundTripMs = this.#roundTripMs): () => Promise<void> {
    const { world } = this;
    const operator = world.current;
    let close: () => Promise<void>;
    const start = (): void => {
      const { main } = new Process(1, new Disk());
      const inFlight = { commands: 0 };
      const work = async ({ value, attempt }: { value: number; attempt: number }): Promise<void> => {
        const job = this.jobs[value];
        job.starts.push({ atMs: world.now, attempt });
        await world.sleep(job.ms);
        if (job.isBad) {
          while (inFlight.commands > 0) await world.sleep(1);
          main.kill();
          world.schedule(operator, 100, start);
        } else job.isDone = true;
      };
      world.schedule(main, 0, () => {
        const stop = new AbortController();
        const options = { concurrency, ttlMs: this.ttlMs, signal: stop.signal, onError() {} };
        const running = this.#open(roundTripMs, inFlight).process(work, options);
        close = async () => {
          world.schedule(main, 0, () => stop.abort());
          await running;
          await new Promise<void>((resolve) => world.schedule(operator, 0, resolve));
        };
      });
    };
    start();
    return () => close();
  }

  async until(holds: () => boolean | Promise<boolean>, limitMs = 600_000): Promise<void> {
    const endMs = this.world.now + limitMs;
    for (; !(await holds()); await this.world.sleep(FEED_MS))
      if (this.world.now > endMs) throw new Error(`${holds} does not hold within ${limitMs} ms`);
  }

  /** Adds short jobs until the suspects are done. `durationOf` may make some of them longer. */
  feed(suspects: SceneJob[], durationOf = (_count: number) => 10): Promise<void> {
    this.#feedStartMs = this.world.now;
    return this.until(async () => {
      this.#fed.push(await this.add(durationOf(this.#fed.length)));
      return suspects.every(({ isDone }) => isDone);
    });
  }

  /**
   * Returns the lengths of the pauses since the last `feed` began in which no fed job started, and the share of the time outside them. The share
   * leaves out the last pause, which has not been made up for yet.
   */
  pauses(): { lengthsMs: number[]; freeShare: number } {
    const startsMs = this.#fed.flatMap(({ starts }) => starts.map(({ atMs }) => atMs)).sort((a, b) => a - b);
    const times = [this.#feedStartMs, ...startsMs.filter((ms) => ms >= this.#feedStartMs), this.world.now];
    const usualMs = FEED_MS + 20 + 3 * this.#roundTripMs;
    const pauses = times
      .slice(1)
      .map((endMs, at) => ({ startMs: times[at], ms: endMs - times[at] }))
      .filter(({ ms }) => ms > usualMs);
    const heldMs = pauses.slice(0, -1).reduce((sum, { ms }) => sum + ms - usualMs, 0);
    const spanMs = (pauses.at(-1)?.startMs ?? this.world.now) - times[0];
    return { lengthsMs: pauses.map(({ ms }) => ms), freeShare: spanMs === 0 ? 0 : 1 - heldMs / spanMs };
  }
}

/** Plays a script, and throws what it throws. */
export async function playQueue(settings: Settings, script: (scene: QueueScene) => Promise<void>): Promise<void> {
  const system = new System();
  const world = new World(settings.seed ?? 1, new Process(0, new Disk()));
  try {
    system.begin(world);
    await world.run(() => script(new QueueScene(world, settings)));
  } finally {
    system.restore();
  }
  if (world.violation !== '') throw new Error(`${JSON.stringify(settings)} at ${world.violation}`);
}
