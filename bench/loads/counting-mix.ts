/**
 * Provides a trivial state machine that only counts, and commands for it, so that a benchmark measures the engine
 * without the cost of a real state machine.
 */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { LoadMix } from '../../src/cli/load/load-client.ts';
import { COUNTER_MACHINE } from '../../test/support/counter-path.ts';

const SOURCE = ['../../native/include/example/tally.c', '../../../native/include/example/tally.c']
  .map((path) => fileURLToPath(new URL(path, import.meta.url)))
  .find((path) => existsSync(path));

/**
 * Compiles the example C state machine into `directory` and returns the library's path, for use as the `machine`
 * option. Returns the same machine in TypeScript if compiling fails.
 */
export function countingMachine(directory: string): string {
  if (SOURCE === undefined) return COUNTER_MACHINE;
  const library = join(directory, 'tally.so');
  const headers = dirname(dirname(SOURCE));
  const { status } = spawnSync('cc', ['-O2', '-fPIC', '-shared', '-I', headers, '-o', library, SOURCE]);
  return status === 0 ? library : COUNTER_MACHINE;
}

export class CountingMix implements LoadMix {
  readonly firstKey: string;
  readonly payloadBytes: number;
  readonly digest = 0;
  readonly failed = 0;

  constructor(firstKey: string, payloadBytes: number) {
    this.firstKey = firstKey;
    this.payloadBytes = payloadBytes;
  }

  encode(_bytes: Uint8Array, words: Int32Array, offset: number): void {
    words[offset >> 2] = 1;
    words[(offset >> 2) + 1] = 0;
  }

  learn(): void {}
}
