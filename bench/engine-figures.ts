/**
 * The figures that an engine case reports besides its rate: settings, leaders, log bytes, flush size, allocation in the
 * workers, and ratios to the machine's limits, which are measured in the same case.
 */
import { STAGE_NAMES, type WorkerStatus } from '../src/api/status.ts';
import { LOG_BLOCK_BYTES } from '../src/base/limits.ts';
import type { EngineCluster } from './engine-cluster.ts';
import { measureRawLog, measureRawRing } from './limits.bench.ts';
import { diskBytesOf } from './machine.ts';
import { median } from './repeat.ts';
import type { Figures } from './row.ts';

/** Each limit is measured for this share of the case's time. */
const LIMIT_SHARE = 0.3;

/** Returns the median time of each stage at the leading workers, in microseconds. */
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

  /** Starts counting. Call it once the cluster is open and answers. */
  begin(): void {
    this.#completed = this.#engine.appliedCommands();
    this.#flushes = this.#sum('flushes');
    this.#logBytes = this.#sum('logBytes');
    this.#mediumBytes = this.#written();
  }

  /**
   * Uses the device's counters, so zeroing, snapshots and the file system's journal count too. Call it before measuring
   * a limit, which also writes.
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

  /** Returns the ratio to one thread that passes the same commands through a ring and a machine per replica. */
  async ratioToRing(opsPerSecond: number): Promise<Figures> {
    const { settings } = this.#engine.plan;
    const rawRingOpsPerSecond = await measureRawRing(settings, this.#limitMs());
    return { rawRingOpsPerSecond, ratioToRawRing: opsPerSecond / rawRingOpsPerSecond };
  }

  /**
   * Returns the ratio to plain writes with the engine's threads, files and mean flush size. An in-memory log has none.
   */
  async ratioToLog({ logBytesPerSecond, flushBytes }: Figures): Promise<Figures> {
    const { settings, shards, durability } = this.#engine.plan;
    if (durability === 'memory' || typeof logBytesPerSecond !== 'number' || typeof flushBytes !== 'number') return {};
    const writeBytes = Math.ceil(flushBytes / LOG_BLOCK_BYTES) * LOG_BLOCK_BYTES;
    const rawLogBytesPerSecond = await measureRawLog(settings, shards, writeBytes, this.#rawDirectory, this.#limitMs());
    return { rawLogBytesPerSecond, ratioToRawLog: logBytesPerSecond / rawLogBytesPerSecond };
  }

  async beginAllocation(): Promise<void> {
    await this.#engine.opened().measureAllocation('start');
  }

  /** Returns the bytes per command of the worker that allocated most. */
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
