/**
 * Measures the longest time without any reply, and the number of failed commands, during maintenance of a cluster under
 * load.
 *
 *   change    a voter becomes a non-voting member (standby) and then a voter again; each is one reconfiguration
 *   backup    `--state-mb` of state are backed up to a file, and a new directory is restored from it
 *   replace   a new node receives `--state-mb` of state and becomes a voter, and another node is removed
 */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Histogram } from '../../../src/base/histogram.ts';
import { kv, type NodeOptions, restore } from '../../../src/index.ts';
import { NodeCluster } from '../../../test/support/node-cluster.ts';
import type { BenchCase, Context } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';

const WRITERS = 32;
const VALUE_BYTES = 16_000;
const LOADERS = 64;
const MIB = 2 ** 20;
const CHANGE_MS_MAX = 600_000;

export function changeCases(): BenchCase[] {
  return [
    { suite: 'nodes', name: 'change', run: change },
    { suite: 'nodes', name: 'replace', run: replace },
    { suite: 'nodes', name: 'backup', run: backup },
  ];
}

async function withCluster(
  { settings, scratch }: Context,
  run: (cluster: NodeCluster, writers: Writers) => Promise<Figures>,
): Promise<Figures> {
  const options: NodeOptions = { shards: 1, workers: 1, durability: settings.durability as 'auto' };
  const cluster = await NodeCluster.make(4, options, undefined, scratch());
  try {
    const members = cluster.members(1, 2, 3);
    await Promise.all([0, 1, 2].map((index) => cluster.start(index, { bootstrap: true, members })));
    await Promise.all([0, 1, 2].map((index) => cluster.node(index).ready()));
    return { replicas: 3, shards: 1, durability: settings.durability, ...(await run(cluster, new Writers(cluster))) };
  } finally {
    await cluster.close();
  }
}

function change(context: Context): Promise<Figures> {
  return withCluster(context, async (cluster, writers) => {
    const pause = new Histogram();
    const members = cluster.members(1, 2, 3);
    writers.start([0, 1, 2]);
    await writers.progress();
    const end = performance.now() + context.settings.seconds * 1e3;
    let changes = 0;
    do {
      for (const standbys of [[1 + (changes % 3)], []]) {
        writers.longestMs = 0;
        await cluster.node(changes % 3).change(members, { standbys });
        await writers.progress();
        pause.record(writers.longestMs * 1e3);
      }
      changes += 2;
    } while (performance.now() < end);
    await writers.stop();
    return {
      operation: 'changes',
      changes,
      ...writers.figures,
      pauseMs: pause.quantile(0.5) / 1e3,
      pauseMaxMs: pause.max / 1e3,
    };
  });
}

function replace(context: Context): Promise<Figures> {
  return withCluster(context, async (cluster, writers) => {
    const { stateMb } = context.settings;
    await writers.fill(stateMb * MIB);
    writers.start([0, 2]);
    await writers.progress();
    const opened = cluster.start(3, { join: true });
    const start = performance.now();
    writers.longestMs = 0;
    const wanted = cluster.members(1, 3, 4);
    // The membership change is rejected until the new node is running, so it is retried until it succeeds.
    const isChanged = async (): Promise<boolean> => {
      const changed = cluster.node(0).change(wanted, { timeout: CHANGE_MS_MAX });
      return changed.then(
        () => true,
        () => false,
      );
    };
    while (!(await isChanged())) await sleep(100);
    const seconds = (performance.now() - start) / 1e3;
    await opened;
    await writers.progress();
    await writers.stop();
    return { operation: 'replacements', stateMb, seconds, ...writers.figures, pauseMaxMs: writers.longestMs };
  });
}

function backup(context: Context): Promise<Figures> {
  return withCluster(context, async (cluster, writers) => {
    const { stateMb } = context.settings;
    await writers.fill(stateMb * MIB);
    writers.start([0, 2]);
    await writers.progress();
    writers.longestMs = 0;
    const file = join(cluster.directory, 'backup');
    const start = performance.now();
    const bytes = await cluster.node(0).backup(file);
    const backupSeconds = (performance.now() - start) / 1e3;
    await writers.stop();
    const again = performance.now();
    await restore(file, join(cluster.directory, 'restored'));
    const restoreSeconds = (performance.now() - again) / 1e3;
    const figures = { stateMb, bytes, backupSeconds, restoreSeconds, pauseMaxMs: writers.longestMs };
    return { operation: 'backups', ...writers.figures, ...figures };
  });
}

class Writers {
  acknowledged = 0;
  failed = 0;
  /** The longest time without any reply since this field was reset. */
  longestMs = 0;
  readonly #cluster: NodeCluster;
  #lastMs = 0;
  #isWriting = false;
  #done: Promise<unknown> = Promise.resolve();

  constructor(cluster: NodeCluster) {
    this.#cluster = cluster;
  }

  get figures(): Figures {
    return { acknowledged: this.acknowledged, failed: this.failed };
  }

  /** Writes new keys until their values total `bytes`. */
  async fill(bytes: number): Promise<void> {
    const value = 'x'.repeat(VALUE_BYTES);
    let left = Math.ceil(bytes / VALUE_BYTES);
    const load = async (): Promise<void> => {
      while (left > 0) {
        const key = `state-${left--}`;
        await this.#cluster.node(0).propose(key, kv.put(key, value));
      }
    };
    await Promise.all(Array.from({ length: LOADERS }, load));
  }

  start(nodes: readonly number[]): void {
    this.#isWriting = true;
    this.#lastMs = performance.now();
    this.#done = Promise.all(
      Array.from({ length: WRITERS }, (_, writer) =>
        this.#write(nodes[writer % nodes.length] as number, `key-${writer}`),
      ),
    );
  }

  async #write(node: number, key: string): Promise<void> {
    while (this.#isWriting) {
      try {
        await this.#cluster.node(node).propose(key, kv.put(key, 'value'));
        this.acknowledged += 1;
      } catch {
        this.failed += 1;
      }
      const now = performance.now();
      this.longestMs = Math.max(this.longestMs, now - this.#lastMs);
      this.#lastMs = now;
    }
  }

  /** Waits until ten more writes per writer, on average, have been acknowledged. */
  async progress(): Promise<void> {
    for (const target = this.acknowledged + 10 * WRITERS; this.acknowledged < target;) await sleep(1);
  }

  async stop(): Promise<void> {
    this.#isWriting = false;
    await this.#done;
  }
}
