/**
 * Measures how long writes stall when the leader's process is killed or closed, and checks that none is lost.
 *
 *   writers at the two other nodes ─▶ kill -9 of the leader ─▶ time to the first acknowledgement
 *                                  ─▶ close of the leader ─▶ longest gap between acknowledgements
 *
 * After each round, the stopped node is restarted and every acknowledged write is read back.
 */
import { Histogram } from '../../../src/base/histogram.ts';
import { kv, type NodeOptions } from '../../../src/index.ts';
import { NodeCluster } from '../../../test/support/node-cluster.ts';
import { NodeError, type NodeProcess, ProcessGone } from '../../../test/support/node-process.ts';
import type { BenchCase, Context } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';

const KEYS = 64;
const CALL_TIMEOUT_MS = 10_000;
/** The number of acknowledgements that a round waits for, before and after the leader stops. */
const WRITES_BEFORE = 200;
const WRITES_AFTER = 200;
const SHARD = 0;
/** The case fails if no write is acknowledged for this long. */
const SILENCE_MS_MAX = 60_000;

export function failoverCase(): BenchCase {
  return { suite: 'nodes', name: 'failover', run: (context) => run(context, 'kill') };
}

/**
 * Returns the benchmark case that measures how long writes stall when the leader shuts down cleanly, as in a rolling
 * restart.
 */
export function restartCase(): BenchCase {
  return { suite: 'nodes', name: 'restart', run: (context) => run(context, 'close') };
}

async function run({ settings, scratch }: Context, how: 'kill' | 'close'): Promise<Figures> {
  const options: NodeOptions = { shards: 1, workers: 1, durability: settings.durability as 'auto' };
  const cluster = await NodeCluster.make(3, options, undefined, scratch());
  try {
    await cluster.startAll(true);
    const load = new Load(cluster);
    const latency = new Histogram();
    let kills = 0;
    const end = performance.now() + settings.seconds * 1e3;
    do {
      latency.record((await load.round(how)) * 1e3);
      kills += 1;
    } while (performance.now() < end);
    return {
      operation: how === 'kill' ? 'kills' : 'restarts',
      replicas: 3,
      shards: 1,
      durability: settings.durability,
      transport: 'tcp',
      ...(how === 'kill' ? { kills } : { restarts: kills }),
      acknowledged: load.acknowledged,
      lost: load.lost,
      failoverMs: latency.quantile(0.5) / 1e3,
      failoverP90Ms: latency.quantile(0.9) / 1e3,
      failoverMaxMs: latency.max / 1e3,
    };
  } finally {
    await cluster.close();
  }
}

class Load {
  acknowledged = 0;
  lost = 0;
  readonly #cluster: NodeCluster;
  /** The last acknowledged value of each key. Each key has one writer. */
  readonly #last = new Float64Array(KEYS);
  #value = 0;
  #isWriting = false;
  #lastAckMs = 0;
  /** The longest time between two acknowledgements. */
  #silenceMs = 0;

  constructor(cluster: NodeCluster) {
    this.#cluster = cluster;
  }

  /**
   * Kills or closes the leader under load, restarts it, and checks that no write was lost. Returns the milliseconds for
   * which no write was acknowledged.
   */
  async round(end: 'kill' | 'close'): Promise<number> {
    const leader = await this.#leader();
    const others = [0, 1, 2].filter((index) => index !== leader);
    this.#isWriting = true;
    const writers = Array.from({ length: KEYS }, (_, key) =>
      this.#write(this.#cluster.node(others[key % others.length]), key),
    );
    await this.#progress(WRITES_BEFORE);
    const failoverMs = end === 'kill' ? await this.#kill(leader) : undefined;
    if (end === 'close') await this.#close(leader);
    await this.#progress(WRITES_AFTER);
    const silenceMs = this.#silenceMs;
    this.#isWriting = false;
    await Promise.all(writers);
    // Wait until the stopped node is back. Otherwise the next round would leave only one node running, and would
    // measure a restart instead of a failover.
    await (await this.#cluster.start(leader)).ready();
    await this.#verify(this.#cluster.node(others[0]));
    return failoverMs ?? silenceMs;
  }

  async #kill(leader: number): Promise<number> {
    const killedMs = performance.now();
    await this.#cluster.kill(leader);
    await this.#progress(1, performance.now());
    return this.#lastAckMs - killedMs;
  }

  /**
   * Closes the leader gracefully. The caller reads the longest gap between acknowledgements later, once the other nodes
   * have served writes for a while.
   */
  async #close(leader: number): Promise<void> {
    this.#silenceMs = 0;
    await this.#cluster.node(leader).close();
    this.#cluster.nodes[leader] = undefined;
  }

  async #leader(): Promise<number> {
    for (;;) {
      for (let asked = 0; asked < this.#cluster.size; asked++) {
        const leader = await this.#cluster.leaderOf(SHARD, asked);
        const { shards } = await this.#cluster.node(Math.max(leader, 0)).status();
        if (leader >= 0 && shards[SHARD]?.role === 'leader') return leader;
      }
    }
  }

  async #write(node: NodeProcess, key: number): Promise<void> {
    while (this.#isWriting) {
      this.#value += 1;
      const value = this.#value;
      try {
        await node.propose(`key-${key}`, kv.put(`key-${key}`, String(value)), { timeout: CALL_TIMEOUT_MS });
        this.#last[key] = value;
        this.acknowledged += 1;
        const now = performance.now();
        this.#silenceMs = Math.max(this.#silenceMs, now - this.#lastAckMs);
        this.#lastAckMs = now;
      } catch (error) {
        if (!(error instanceof NodeError || error instanceof ProcessGone)) throw error;
      }
    }
  }

  /** Waits until `count` more writes are acknowledged, counting only acknowledgements after the time `sinceMs`. */
  async #progress(count: number, sinceMs = 0): Promise<void> {
    const deadline = performance.now() + SILENCE_MS_MAX;
    const isOver = (): boolean => {
      if (performance.now() > deadline)
        throw new Error(`The expected writes were not acknowledged within ${SILENCE_MS_MAX / 1e3} s.`);
      return false;
    };
    while (this.#lastAckMs < sinceMs && !isOver()) await turn();
    const target = this.acknowledged + count - (sinceMs > 0 ? 1 : 0);
    while (this.acknowledged < target && !isOver()) await turn();
  }

  /**
   * Reads every key back, and counts a write as lost if the key's value is older than its last acknowledged one. A
   * newer value is allowed, because an unacknowledged write may have been applied.
   */
  async #verify(node: NodeProcess): Promise<void> {
    for (let key = 0; key < KEYS; key++) {
      const { value } = kv.decodeReply(await node.read(`key-${key}`, kv.get(`key-${key}`)));
      if (Number(new TextDecoder().decode(value)) < this.#last[key]) this.lost += 1;
    }
  }
}

function turn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
