/**
 * Collects the results that an engine benchmark reports besides throughput: its settings, leader placement, log bytes,
 * flush size and allocation in the workers. It also measures baselines for the host's disk and ring buffers, and
 * reports the engine's ratio to them.
 */
import { STAGE_NAMES, type WorkerStatus } from '../../../src/api/status/status.ts';
import { LOG_BLOCK_BYTES } from '../../../src/base/limits.ts';
import { diskBytesOf } from '../../harness/machine.ts';
import type { Figures } from '../../harness/row.ts';
import { median } from '../../harness/statistics.ts';
import type { EngineCluster } from '../../loads/engine-cluster.ts';
import { measureRawLog, measureRawRing } from '../limits/limits.bench.ts';

/**
 * The time spent measuring each baseline (plain ring buffers, plain disk writes), as a fraction of the benchmark case's
 * duration.
 */
const LIMIT_SHARE = 0.3;

/**
 * Returns the median microseconds that a command spends in each stage (ring, log, quorum, apply, reply), as measured by
 * the workers that lead a shard.
 */
function stagesOf(workers: readonly WorkerStatus[]): Figures {
  const figures = STAGE_NAMES.map((name, index) => {
    const medians = workers.flatMap(({ stages }) => stages[index]?.p50Ms ?? []).sort((a, b) => a - b);
    return [`${name}Us`, medians.length === 0 ? null : median(medians) * 1e3];
  });
  return Object.fromEntries(figures);
}

export class EngineFigures {
  readonly #engine: EngineCluster;
  readonly #rawDirectory: string;
  #completed = 0;
  #flushes = 0;
  #logBytes = 0;
  #mediumBytes: number | null = null;

  constructor(engine: EngineCluster, rawDirectory: string) {
    this.#engine = engine;
    this.#rawDirectory = rawDirectory;
  }

  /** Records the starting values of the counters. Call it once the cluster is open and replies to commands. */
  begin(): void {
    this.#completed = this.#engine.appliedCommands();
    this.#flushes = this.#sum('flushes');
    this.#logBytes = this.#sum('logBytes');
    this.#mediumBytes = this.#written();
  }

  /**
   * Returns the write amplification: bytes written to the disk per byte of log. It reads the block device's counters,
   * so zero-filling, snapshots and the file system's journal are included. Call it before `ratioToLog`, whose baseline
   * writes to the same disk.
   */
  amplification(): Figures {
    const [before, now] = [this.#mediumBytes, this.#written()];
    if (before === null || now === null) return {};
    return { mediumBytesPerLogByte: (now - before) / (this.#sum('logBytes') - this.#logBytes) };
  }

  #written(): number | null {
    const { durability, directory } = this.#engine.plan;
    return durability === 'memory' ? null : diskBytesOf(directory);
  }

  figures(operations: number, seconds: number): Figures {
    const { settings, durability, shards } = this.#engine.plan;
    const { workers, shards: groups } = this.#engine.status();
    const commands = this.#engine.appliedCommands() - this.#completed;
    const logBytes = this.#sum('logBytes') - this.#logBytes;
    const flushes = this.#sum('flushes') - this.#flushes;
    const leaders = Array.from(
      { length: settings.replicas },
      (_, r) => groups.filter(({ leader }) => leader === r).length,
    );
    return {
      native: workers.every(({ native }) => native),
      replicas: settings.replicas,
      shards,
      workers: settings.workers,
      payloadBytes: settings.payload,
      keys: settings.keys,
      machine: this.#engine.plan.machine ?? 'kv',
      transport: 'memory',
      durability,
      device: workers[0].device,
      durable: workers.every(({ durable }) => durable),
      inFlight: settings.inFlight,
      issued: operations,
      acknowledged: operations,
      unknown: 0,
      leaders: leaders.join('/'),
      elections: groups.reduce(
        (sum, { replicas }) => sum + replicas.reduce((all, { elections }) => all + elections, 0),
        0,
      ),
      diskBytesPerCommand: durability === 'memory' || commands === 0 ? null : logBytes / commands,
      flushBytes: flushes === 0 ? null : logBytes / flushes,
      logBytesPerSecond: commands === 0 ? null : (logBytes / commands) * (operations / seconds),
      ...(settings.stages ? stagesOf(workers) : {}),
    };
  }

  /**
   * Compares the engine's throughput with a baseline without Paxos or a log, in which one thread passes the same
   * commands through one ring buffer and one state machine per replica.
   */
  async ratioToRing(opsPerSecond: number): Promise<Figures> {
    const { settings } = this.#engine.plan;
    const rawRingOpsPerSecond = await measureRawRing(settings, this.#limitMs());
    return { rawRingOpsPerSecond, ratioToRawRing: opsPerSecond / rawRingOpsPerSecond };
  }

  /**
   * Compares the log's write rate with plain disk writes that use the same number of threads and files and the same
   * mean write size. Returns no figures for an in-memory log.
   */
  async ratioToLog({ logBytesPerSecond, flushBytes }: Figures): Promise<Figures> {
    const { settings, durability } = this.#engine.plan;
    if (durability === 'memory' || typeof logBytesPerSecond !== 'number' || typeof flushBytes !== 'number') return {};
    const writeBytes = Math.ceil(flushBytes / LOG_BLOCK_BYTES) * LOG_BLOCK_BYTES;
    const rawLogBytesPerSecond = await measureRawLog(settings, writeBytes, this.#rawDirectory, this.#limitMs());
    return { rawLogBytesPerSecond, ratioToRawLog: logBytesPerSecond / rawLogBytesPerSecond };
  }

  async beginAllocation(): Promise<void> {
    await this.#engine.opened().measureAllocation('start');
  }

  /** Stops measuring heap allocation, and returns the highest number of bytes allocated per command by any worker. */
  async endAllocation(): Promise<number | null> {
    const workers = (await this.#engine.opened().measureAllocation('stop')).filter(({ commands }) => commands > 0);
    return workers.length === 0 ? null : Math.max(...workers.map(({ bytes, commands }) => bytes / commands));
  }

  #limitMs(): number {
    return this.#engine.plan.settings.seconds * 1e3 * LIMIT_SHARE;
  }

  #sum(figure: 'flushes' | 'logBytes'): number {
    return this.#engine.status().workers.reduce((sum: number, worker: WorkerStatus) => sum + worker[figure], 0);
  }
}
