/** The scratch files of a resharding, in memory. The default buffers are so small that a few records reach the files. */
import type { Scratch } from '../../src/resharding/build/block-file.ts';

export class MemoryScratch implements Scratch {
  readonly bufferBytes: number;
  readonly files = new Map<string, Buffer[]>();

  constructor(bufferBytes = 1024) {
    this.bufferBytes = bufferBytes;
  }

  append(name: string, bytes: Uint8Array): void {
    this.files.getOrInsert(name, []).push(Buffer.from(bytes));
  }

  /** Returns a file's bytes, which a test may change. */
  contents(name: string): Buffer {
    const parts = this.files.get(name) as Buffer[];
    if (parts.length > 1) parts.push(Buffer.concat(parts.splice(0)));
    return parts[0];
  }

  read(name: string, offset: number, target: Uint8Array): void {
    target.set(this.contents(name).subarray(offset, offset + target.length));
  }

  remove(name: string): void {
    this.files.delete(name);
  }
}
