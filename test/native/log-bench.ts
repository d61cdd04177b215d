/**
 * A test fixture: a native log on the fake disk, with its own directory and worker block. It waits on the doorbell as a
 * worker does.
 */
import { closeSync, mkdtempSync, openSync, readSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { LOG_BLOCK_BYTES, LOG_SEGMENT_BYTES } from '../../src/base/limits.ts';
import { alignedMemory } from '../../src/platform/memory/aligned-memory.ts';
import { DOORBELL_ASLEEP, DOORBELL_AWAKE, WORKER_DOORBELL_WORD, WORKER_WORDS } from '../../src/rings/layout.ts';
import { NativeDevice, type NativeMode } from '../../src/storage/wal/native-device.ts';
import { segmentFileName } from '../../src/storage/wal/segment-reader.ts';
import { probeTemporary } from '../support/probe-path.ts';
import type { DoubleBinding } from './double.ts';

const PARK_US = 20_000;
/** This many parks take a minute, which is longer than any device needs. */
const PARKS_MAX = 3000;

/** The dax code path works on this tmpfs, although the data is volatile. */
const SHARED_MEMORY = '/dev/shm';

/** A native device mode, and the io_uring implementation that it gets. */
export interface Variant {
  label: string;
  mode: NativeMode;
  uring: 'fake' | 'refused' | 'old';
  parent: string;
}

/** Returns the variants that the local file systems support. */
export function nativeVariants(binding: DoubleBinding): Variant[] {
  const parent = tmpdir();
  const variants: Variant[] = [{ label: 'buffered', mode: 'buffered', uring: 'refused', parent }];
  if (probeTemporary(binding).direct) {
    variants.push({ label: 'direct by io_uring', mode: 'direct', uring: 'fake', parent });
    variants.push({ label: 'direct by threads', mode: 'direct', uring: 'refused', parent });
  }
  if (binding.probePath(SHARED_MEMORY).volatile)
    variants.push({ label: 'dax', mode: 'dax', uring: 'refused', parent: SHARED_MEMORY });
  return variants;
}

/** The log uses these spare files before it creates its own. */
export const SPARES: readonly string[] = ['spare-a.tmp', 'spare-b.tmp'];

/** Creates a sparse file of a segment's size, which takes no time or space. */
export function makeSparse(path: string): void {
  writeFileSync(path, '');
  truncateSync(path, LOG_SEGMENT_BYTES);
}

/** One block of a segment's file. */
export function readBlock(path: string, n: number): Uint8Array {
  const bytes = new Uint8Array(LOG_BLOCK_BYTES);
  const file = openSync(path, 'r');
  readSync(file, bytes, 0, bytes.length, n * LOG_BLOCK_BYTES);
  closeSync(file);
  return bytes;
}

export class LogBench {
  readonly directory: string;
  readonly chunk = alignedMemory(LOG_SEGMENT_BYTES);
  readonly block = new SharedArrayBuffer(WORKER_WORDS * 4);
  readonly device: NativeDevice;
  readonly medium: DoubleBinding;
  readonly #words = new Int32Array(this.block);
  readonly #blockId: number;

  constructor(binding: DoubleBinding, { mode, uring, parent }: Variant) {
    this.medium = binding;
    this.directory = mkdtempSync(join(parent, 'synod-native-'));
    this.#blockId = binding.attach(new Uint8Array(this.block));
    // Zero-filling segments for every log would make the tests depend on the speed of the disk.
    for (const name of SPARES) makeSparse(join(this.directory, name));
    binding.mediumReset();
    binding.mediumUring(uring);
    this.device = new NativeDevice(binding, this.directory, mode, true, [this.chunk], this.block);
    this.device.openSegment(0, new Uint8Array(LOG_BLOCK_BYTES).fill(0xee));
  }

  /** Submits block `n`, filled with the byte n. Block 1 is the first after the header. */
  submit(n: number, alone = false): boolean {
    new Uint8Array(this.chunk, n * LOG_BLOCK_BYTES, LOG_BLOCK_BYTES).fill(n);
    return this.device.submit(0, n * LOG_BLOCK_BYTES, LOG_BLOCK_BYTES, 0, alone);
  }

  /** Sleeps on the doorbell, as a worker does, until the condition holds. */
  waitUntil(condition: () => boolean): void {
    for (let parks = 0; !this.#holdsAsleep(condition); parks++) {
      if (parks === PARKS_MAX) throw new Error('the device stands still');
      this.medium.park(this.#blockId, WORKER_DOORBELL_WORD, DOORBELL_ASLEEP, PARK_US);
    }
    Atomics.store(this.#words, WORKER_DOORBELL_WORD, DOORBELL_AWAKE);
  }

  waitDurable(count: number): void {
    this.waitUntil(() => this.device.durableCount() === count);
  }

  /** Returns the byte that fills block `n` of a segment file, or -1 if its bytes differ. */
  blockInFile(n: number, base = 0): number {
    const bytes = readBlock(join(this.directory, segmentFileName(base)), n);
    return bytes.every((byte) => byte === bytes[0]) ? bytes[0] : -1;
  }

  /** Waits until `count` writes are held. */
  waitHeld(count: number): void {
    this.waitUntil(() => this.medium.mediumHeld().length === count);
  }

  end(): void {
    this.medium.mediumReset();
    this.device.close();
    this.medium.detach(this.#blockId);
    rmSync(this.directory, { recursive: true, force: true });
  }

  #holdsAsleep(condition: () => boolean): boolean {
    Atomics.store(this.#words, WORKER_DOORBELL_WORD, DOORBELL_ASLEEP);
    return condition();
  }
}
