/**
 * A standalone write-ahead log for benchmarks, opened with its storage device in the same way as an engine worker opens
 * it.
 */

import { NativeChecksum, softwareChecksum } from '../../src/base/crc32c.ts';
import { ENTRY_CHUNKS, LOG_SEGMENT_BYTES } from '../../src/base/limits.ts';
import { loadNative } from '../../src/platform/addon/binding.ts';
import { NativeWaker } from '../../src/platform/addon/memory.ts';
import { alignedMemory } from '../../src/platform/memory/aligned-memory.ts';
import { makeVolatileControl } from '../../src/platform/memory/volatile-memory.ts';
import { openWorkerLog } from '../../src/replica/worker/open-wal.ts';
import { AtomicsWaker, Sleeper } from '../../src/rings/doorbell.ts';
import { WORKER_DOORBELL_WORD, WORKER_WORDS } from '../../src/rings/layout.ts';
import { openDevice } from '../../src/storage/wal/open-device.ts';
import type { Wal } from '../../src/storage/wal/wal.ts';

export interface LogTarget {
  log: Wal;
  /** Explains why this device was selected. */
  reason: string;
  /** The caller sleeps on this object, and the log device wakes it when a write completes. */
  sleeper: Sleeper;
  close(): void;
}

/**
 * The capacity of an in-memory log, in segment-sized memory chunks. It must hold everything appended, because the
 * benchmark does not truncate such a log.
 */
const VOLATILE_CHUNKS = 40;

/** The memory for the logs. All benchmark cases share it, so only the first case pays for the page faults. */
const chunks = Array.from({ length: VOLATILE_CHUNKS }, () => alignedMemory(LOG_SEGMENT_BYTES));

export function openLogTarget(durability: string, directory: string): LogTarget {
  const isVolatile = durability === 'memory';
  const tail = isVolatile ? chunks : chunks.slice(0, ENTRY_CHUNKS);
  const { binding } = loadNative('auto');
  const block = new SharedArrayBuffer(WORKER_WORDS * 4);
  const waker = binding === undefined ? new AtomicsWaker(block) : new NativeWaker(binding, block);
  const sleeper = new Sleeper(block, WORKER_DOORBELL_WORD, waker);
  const { device, reason } = openDevice({
    durability: durability as 'auto',
    directory,
    chunks: tail,
    block,
    binding,
  });
  const { log } = openWorkerLog(
    {
      device,
      directory,
      chunks: tail,
      volatileControl: makeVolatileControl(tail.length),
      checksum: binding === undefined ? softwareChecksum : new NativeChecksum(binding),
      clusterId: 1,
      nodeId: 1,
      logNumber: 0,
      mayRejoin: false,
      hasLostState: false,
      groupIds: new Set([0]),
    },
    { onRecord: () => {}, onStateLost: () => {} },
  );
  return { log, reason, sleeper, close: () => device.close() };
}
