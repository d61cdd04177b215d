/**
 * The baseline for the log benchmark: plain disk writes with the same size and queue depth as the write-ahead log uses.
 * They are made by a C++ addon (bench/floors/bare), which is compiled on first use. Without a compiler, the only write method
 * is `fs.writeSync` with O_DSYNC | O_DIRECT.
 */
import { spawnSync } from 'node:child_process';
import { closeSync, existsSync, openSync, writeSync } from 'node:fs';
import { createRequire } from 'node:module';
import { fileURLToPath } from 'node:url';
import { Histogram } from '../../src/base/histogram.ts';
import { LOG_SEGMENT_BYTES } from '../../src/base/limits.ts';
import { alignedMemory } from '../../src/platform/memory/aligned-memory.ts';
import { allowsDirect, FILE_BYTES, zeroFill } from './raw-medium.ts';
import { durableFlags } from './write-thread.ts';

export type BareMode = 'pwrite' | 'uring' | 'fdatasync' | 'store';

interface BareAddon {
  open(path: string, mode: BareMode, size: number, depth: number, fileBytes: number): number;
  run(handle: number, latencies: Float64Array): number;
  close(handle: number): void;
}

/**
 * One method of writing directly to disk, with its accumulated measurements. `window` makes and times `count` writes.
 */
export interface BarePath {
  readonly name: string;
  readonly latency: Histogram;
  operations: number;
  seconds: number;
  window(count: number): void;
  close(): void;
}

const ADDON = fileURLToPath(new URL('./bare.node', import.meta.url));
const BUILD = fileURLToPath(new URL('../../native/build.js', import.meta.url));

/**
 * The baseline's file is as large as several log segments, like a real log. With a smaller file, memory-mapped writes
 * would miss the TLB less often and look too fast.
 */
const BARE_FILE_BYTES = 6 * LOG_SEGMENT_BYTES;

let addon: BareAddon | undefined;
let isTried = false;

function loadBare(): BareAddon | undefined {
  if (isTried) return addon;
  isTried = true;
  if (existsSync(BUILD)) spawnSync(process.execPath, [BUILD, '--bare']);
  if (existsSync(ADDON)) addon = createRequire(import.meta.url)(ADDON) as BareAddon;
  return addon;
}

/**
 * Opens each of the write methods in `modes` that this host supports. Each writes `writeBytes` at a time over a
 * zero-filled file at `path`.
 */
export function openBarePaths(path: string, modes: readonly BareMode[], writeBytes: number, depth: number): BarePath[] {
  zeroFill(path, BARE_FILE_BYTES);
  const bare = loadBare();
  if (bare === undefined) return [new NodePath(path, writeBytes)];
  const paths: BarePath[] = [];
  for (const mode of modes) {
    const handle = bare.open(path, mode, writeBytes, depth, BARE_FILE_BYTES);
    if (handle > 0) paths.push(new NativePath(bare, handle, mode === 'uring' ? `${mode} x${depth}` : mode));
  }
  return paths;
}

class NativePath implements BarePath {
  readonly name: string;
  readonly latency = new Histogram();
  operations = 0;
  seconds = 0;
  readonly #addon: BareAddon;
  readonly #handle: number;

  constructor(bare: BareAddon, handle: number, name: string) {
    this.#addon = bare;
    this.#handle = handle;
    this.name = name;
  }

  window(count: number): void {
    const latencies = new Float64Array(count);
    const seconds = this.#addon.run(this.#handle, latencies);
    if (seconds < 0) throw new Error(`The bare I/O benchmark ${this.name} failed with errno ${-seconds}.`);
    this.operations += count;
    this.seconds += seconds;
    for (const latency of latencies) this.latency.record(latency);
  }

  close(): void {
    this.#addon.close(this.#handle);
  }
}

class NodePath implements BarePath {
  readonly name: string;
  readonly latency = new Histogram();
  operations = 0;
  seconds = 0;
  readonly #file: number;
  readonly #block: Uint8Array;
  #at = 0;

  constructor(path: string, writeBytes: number) {
    const isDirect = allowsDirect(path);
    this.name = isDirect ? 'writeSync O_DIRECT' : 'writeSync';
    this.#file = openSync(path, durableFlags(isDirect));
    this.#block = new Uint8Array(alignedMemory(writeBytes), 0, writeBytes).fill(0x5a);
  }

  window(count: number): void {
    const size = this.#block.length;
    for (let write = 0; write < count; write++) {
      const start = performance.now();
      writeSync(this.#file, this.#block, 0, size, this.#at);
      const elapsed = performance.now() - start;
      this.latency.record(elapsed * 1e3);
      this.seconds += elapsed / 1e3;
      this.#at = this.#at + 2 * size > FILE_BYTES ? 0 : this.#at + size;
    }
    this.operations += count;
  }

  close(): void {
    closeSync(this.#file);
  }
}
