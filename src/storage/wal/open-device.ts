/**
 * Chooses the best WAL device that the path and the system support.
 *
 *   auto: direct (O_DIRECT works) → buffered; fs without the addon
 */
import * as nodeFs from 'node:fs';
import { isMainThread } from 'node:worker_threads';
import { SynodError } from '../../base/errors.ts';
import { linuxPart, type NativeBinding, type PathProbe } from '../../platform/addon/binding.ts';
import { FSYNC_STRATEGY } from '../../platform/os.ts';
import { makeDataDirectory } from '../../platform/private-files.ts';
import { type FlushOwner, FlushThread } from './flush-thread.ts';
import { FlushTimer } from './flush-timer.ts';
import { FsDevice, type SlowDiskPorts } from './fs-device.ts';
import { NativeDevice, type NativeMode } from './native-device.ts';
import type { WalDevice } from './wal.ts';

const TMPFS_MAGIC = 0x01021994;
const RAMFS_MAGIC = 0x858458f6;

export interface DeviceOptions {
  durability: 'auto' | 'dax' | 'direct' | 'buffered' | 'fs' | 'memory';
  directory: string;
  chunks: readonly SharedArrayBuffer[];
  /**
   * The worker's shared control block. The device reports completed writes and errors there, and wakes the worker
   * through it.
   */
  block: SharedArrayBuffer;
  /** The index of this WAL among those of its worker. The default is 0. */
  index?: number;
  binding: NativeBinding | undefined;
}

export interface OpenedDevice {
  device: WalDevice;
  /** True only if a write that the device has completed survives a power cut. */
  durable: boolean;
  reason: string;
  /** A warning for the operator about a capability that the file system lacks. */
  warning?: string;
}

export function openDevice(options: DeviceOptions): OpenedDevice {
  const { durability, directory, chunks, block } = options;
  const binding = linuxPart(options.binding);
  if (durability === 'memory')
    return {
      device: new MemoryDevice(),
      durable: false,
      reason: 'set by the durability option: nothing is written to disk',
    };
  makeDataDirectory(directory);
  const durable = !isVolatile(directory);
  const where = durable ? '' : '; the file system is volatile';
  if (durability === 'fs' || (durability === 'auto' && binding === undefined)) {
    const absence =
      options.binding === undefined ? 'the native addon is not loaded' : 'the only mode on this operating system';
    const why = durability === 'fs' ? 'set by the durability option' : absence;
    const reason = `${why} (${FSYNC_STRATEGY.means})${where}`;
    const slowDisk = slowDiskPorts({ block, isNative: options.binding !== undefined });
    return { device: new FsDevice(directory, chunks, durable, nodeFs, FSYNC_STRATEGY, slowDisk), durable, reason };
  }
  if (binding === undefined) throw needsAddon(durability);
  const probe = binding.probePath(directory);
  const mode = durability === 'auto' ? bestMode(probe) : durability;
  refuseUnless(probe, mode, directory);
  const device = new NativeDevice(binding, directory, mode, durable, chunks, block, true, options.index);
  const why = durability === 'auto' ? `the file system supports ${mode}` : 'set by the durability option';
  const reason = `${why} (${device.means})${where}`;
  return probe.locks === false
    ? { device, durable, reason, warning: withoutLocks(directory) }
    : { device, durable, reason };
}

/** Throws the error that `openDevice` would give for a mode that the host lacks. The directory must exist. */
export function checkDurability(
  durability: DeviceOptions['durability'],
  directory: string,
  addon: NativeBinding | undefined,
): void {
  if (durability === 'auto' || durability === 'fs' || durability === 'memory') return;
  const binding = linuxPart(addon);
  if (binding === undefined) throw needsAddon(durability);
  refuseUnless(binding.probePath(directory), durability, directory);
}

function needsAddon(durability: string): SynodError {
  return new SynodError(
    'ERR_SYNOD_DURABILITY',
    `durability '${durability}' needs the native addon on Linux. Build it with npm run build, or use 'fs' or 'auto'.`,
  );
}

/** Returns undefined on the main thread, where offline tools may block and simulators must stay deterministic. */
function slowDiskPorts(owner: FlushOwner): SlowDiskPorts | undefined {
  if (isMainThread) return undefined;
  const nowMs = new Float64Array(1);
  const readClock = (): void => {
    nowMs[0] = performance.now();
  };
  return { timer: new FlushTimer(nowMs, readClock), startThread: (waitMs) => new FlushThread(owner, waitMs) };
}

function withoutLocks(directory: string): string {
  return (
    `${directory} does not support flock, so a second process that opens it is detected only after some seconds, ` +
    'by the lock heartbeat. Mount the volume with locking enabled.'
  );
}

function bestMode(probe: PathProbe): NativeMode {
  return probe.direct ? 'direct' : 'buffered';
}

/**
 * Throws if the directory's file system does not support the write mode `mode`. As an exception, 'dax' (persistent
 * memory) is allowed on a RAM file system such as tmpfs, where no mode is durable anyway.
 */
function refuseUnless(probe: PathProbe, mode: NativeMode, directory: string): void {
  if (mode === 'dax' && !probe.dax && !probe.volatile) {
    throw new SynodError(
      'ERR_SYNOD_DURABILITY',
      `${directory} is not on persistent memory (no MAP_SYNC). Mount its file system with -o dax, or set ` +
        "durability to 'direct' or 'auto'.",
    );
  }
  if (mode === 'direct' && !probe.direct) {
    throw new SynodError(
      'ERR_SYNOD_DURABILITY',
      `${directory} does not support O_DIRECT writes. Set durability to 'buffered' or 'auto', or use another ` +
        'file system.',
    );
  }
}

function isVolatile(directory: string): boolean {
  const { type } = nodeFs.statfsSync(directory);
  return type === TMPFS_MAGIC || type === RAMFS_MAGIC;
}

/** The placeholder device of an in-memory WAL. It stores nothing; memory-wal.ts keeps the records. */
export class MemoryDevice implements WalDevice {
  readonly name = 'memory';
  readonly durable = false;
  #count = 0;

  submit(): boolean {
    this.#count = (this.#count + 1) | 0;
    return true;
  }

  durableCount(): number {
    return this.#count;
  }

  error(): number {
    return 0;
  }

  read(): void {
    throw new SynodError('ERR_SYNOD_LOG_FAILED', 'An in-memory log has no disk to read from.');
  }

  openSegment(): void {}

  openAhead(): boolean {
    return true;
  }

  retireSegment(): void {}

  close(): void {}
}
