/**
 * Divides the setting `memoryBytesMax` between the engine's buffers and the state.
 *
 *   budget = process + WAL caches and rings + shards' buffers + state × (1 + copies made for snapshots)
 */
import { totalmem } from 'node:os';
import { formatBytes } from '../base/format-bytes.ts';
import { ENTRY_CHUNKS, LOG_SEGMENT_BYTES } from '../base/limits.ts';
import type { CommonConfig } from './types.ts';

const MIB = 2 ** 20;
/** Node.js itself, the application thread with its garbage, and the thread for snapshots. */
const PROCESS_BYTES = 96 * MIB;
/** A machine other than kv is loaded in every thread, and the network gets a thread of its own. */
const MACHINE_BYTES = 32 * MIB;
/** The archive's writer holds a part of a base and a log object, each plain and compressed. Any member may become it. */
const ARCHIVE_BYTES = 32 * MIB;
/** A worker's heap, code and rings. */
const WORKER_BYTES = 64 * MIB;
/** What a replica of a shard takes even while it is empty and idle. */
export const SHARD_BYTES = 160 * 1024;
/** The buffers of a busy shard grow to this size: half for its history of changes, and half for its lanes and replies. */
const BUFFER_BYTES = 8 * MIB;
/** WORKER_BYTES includes the lanes and replies of this many shards. */
const SHARDS_INCLUDED = 4;
/** Many shards may be idle, so no more than this share is set aside for buffers. What exceeds it counts as state. */
const BUFFER_SHARE_MAX = 1 / 8;
/** A durable state needs a fifth more, for the data that commands overwrite while a snapshot is written. */
const DURABLE_FACTOR = 1.2;
/** With durability 'memory', two snapshots and a log of twice their size are in memory too. */
const VOLATILE_FACTOR = 5;
/** However many buffers the engine could fill, this share of the budget is left to the state. */
const STATE_SHARE_MIN = 1 / 8;
/** A WAL caches fewer segments if the usual number would take more than this share of the budget. */
const CACHE_SHARE_MAX = 1 / 16;
const CHUNKS_MIN = 2;
const HEAP_BYTES_MIN = 128 * MIB;
const HEAP_BYTES_WITHOUT_BUDGET = 4096 * MIB;
const REPLY_BYTES_MIN = 16 * MIB;
const REPLY_BYTES_MAX = 256 * MIB;

type Setting = CommonConfig['memoryBytesMax'];

/** What one process runs. `workers` and `logs` are per replica. */
export interface Hosted {
  replicas: number;
  workers: number;
  logs: number;
}

export interface MemoryPlan {
  /** The memory that the process may use, or 0 for no limit. */
  budgetBytes: number;
  /** The state of all local replicas together may grow to this size. It is 0 for no limit. */
  stateBytes: number;
  /** What is set aside for the buffers of each shard in each replica. It is 0 for no limit. */
  shardBytes: number;
  /** The number of segments that each durable WAL caches. */
  logChunks: number;
  /** The limit of each group worker's heap. */
  heapBytes: number;
  /** A warning for the operator if the buffers of busy shards cannot fit the budget. */
  shortage?: string;
}

/** Returns the budget in bytes, or 0 if it is off. Without a container, `constrained` is 0, undefined or huge. */
export function budgetBytes(setting: Setting, constrained = process.constrainedMemory(), total = totalmem()): number {
  return setting === 'auto' ? Math.min(constrained || total, total) : setting;
}

export function planMemory(
  config: Pick<CommonConfig, 'memoryBytesMax' | 'durability' | 'shards' | 'machine'> & { archive?: string | undefined },
  { replicas, workers, logs }: Hosted,
): MemoryPlan {
  const budget = budgetBytes(config.memoryBytesMax);
  if (budget === 0)
    return {
      budgetBytes: 0,
      stateBytes: 0,
      shardBytes: 0,
      logChunks: ENTRY_CHUNKS,
      heapBytes: HEAP_BYTES_WITHOUT_BUDGET,
    };
  const chunkOfEachLog = replicas * logs * LOG_SEGMENT_BYTES;
  const logChunks = cachedChunks(budget, replicas * logs);
  const base = baseBytes(config.machine) + (config.archive === undefined ? 0 : ARCHIVE_BYTES);
  const fixed = base + logChunks * chunkOfEachLog + replicas * (workers * WORKER_BYTES + config.shards * SHARD_BYTES);
  const included = (replicas * Math.min(config.shards, SHARDS_INCLUDED) * BUFFER_BYTES) / 2;
  const allBuffers = replicas * config.shards * BUFFER_BYTES - included;
  const buffers = Math.min(allBuffers, BUFFER_SHARE_MAX * budget);
  const free = Math.max(budget - fixed - buffers, STATE_SHARE_MIN * budget);
  return {
    budgetBytes: budget,
    stateBytes: Math.ceil(free / (config.durability === 'memory' ? VOLATILE_FACTOR : DURABLE_FACTOR)),
    shardBytes: (buffers + included) / (replicas * config.shards),
    logChunks,
    heapBytes: Math.max(HEAP_BYTES_MIN, Math.floor(free / replicas)),
    ...describeShortage(budget, fixed + allBuffers, { shards: config.shards, replicas, workers }),
  };
}

/** `busyBytes` is what the process needs without any state once all shards are busy. */
function describeShortage(budget: number, busyBytes: number, counts: Record<string, number>): { shortage?: string } {
  const needed = busyBytes / (1 - STATE_SHARE_MIN);
  if (needed <= budget) return {};
  const settings = Object.entries(counts).map(([name, count]) => `${name}: ${count}`);
  const shortage =
    `The memory budget (memoryBytesMax) of ${formatBytes(budget)} is too small for this process (${settings.join(', ')}). ` +
    `Once every shard has had a few MiB of writes, threads and buffers take about ${formatBytes(busyBytes)}, so the process ` +
    `may exceed the budget and the store fills early. Give it more than ${Math.ceil(needed / MIB)} MiB, or lower those counts.`;
  return { shortage };
}

/** Returns a budget with which a durable node can hold a state of this size, unless it has very many shards. */
export function budgetFor(stateBytes: number, workers: number): number {
  const fixed = PROCESS_BYTES + workers * (WORKER_BYTES + ENTRY_CHUNKS * LOG_SEGMENT_BYTES);
  return (fixed + DURABLE_FACTOR * stateBytes) / (1 - BUFFER_SHARE_MAX);
}

/** Returns the budget below which this many workers, each with the smallest WAL cache, cannot hold a durable state. */
export function leastBudgetFor(machine: string, workers: number, stateBytes: number): number {
  return baseBytes(machine) + workers * (WORKER_BYTES + CHUNKS_MIN * LOG_SEGMENT_BYTES) + DURABLE_FACTOR * stateBytes;
}

/** Returns the most that shards' buffers and larger WAL caches take from a budget, beyond `leastBudgetFor`. */
export function bufferBytesMax(budget: number, logs: number): number {
  return BUFFER_SHARE_MAX * budget + (cachedChunks(budget, logs) - CHUNKS_MIN) * logs * LOG_SEGMENT_BYTES;
}

/** Returns the number of segments that each of a process's WALs caches. */
function cachedChunks(budget: number, logs: number): number {
  return clamp(Math.floor((CACHE_SHARE_MAX * budget) / (logs * LOG_SEGMENT_BYTES)), CHUNKS_MIN, ENTRY_CHUNKS);
}

function baseBytes(machine: string): number {
  return PROCESS_BYTES + (machine === 'kv' ? 0 : MACHINE_BYTES);
}

/** Returns how many workers per replica fit in `bytes` with their WAL caches, but at least one. 0 means no limit. */
export function workersWithin(bytes: number, replicas: number): number {
  if (bytes === 0) return Number.POSITIVE_INFINITY;
  return Math.max(1, Math.floor(bytes / (replicas * (WORKER_BYTES + ENTRY_CHUNKS * LOG_SEGMENT_BYTES))));
}

/** Returns how many bytes all client connections of a node together may hold in unsent replies. */
export function replyBudgetBytes(setting: Setting): number {
  const budget = budgetBytes(setting);
  return budget === 0 ? REPLY_BYTES_MAX : clamp(Math.floor(budget / 16), REPLY_BYTES_MIN, REPLY_BYTES_MAX);
}

function clamp(value: number, min: number, max: number): number {
  return Math.min(max, Math.max(min, value));
}
