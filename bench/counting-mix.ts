/** A state machine that only counts, and commands for it, so that a case measures the engine alone. */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { LoadMix } from '../src/cli/load/load-client.ts';

const SOURCE = ['../native/include/example/tally.c', '../../native/include/example/tally.c']
  .map((path) => fileURLToPath(new URL(path, import.meta.url)))
  .find((path) => existsSync(path));

/** Returns the `machine` setting: the native example compiled into `directory`, or `counter` if that fails. */
export function countingMachine(directory: string): string {
  if (SOURCE === undefined) return 'counter';
  const library = join(directory, 'tally.so');
  const headers = dirname(dirname(SOURCE));
  const { status } = spawnSync('cc', ['-O2', '-fPIC', '-shared', '-I', headers, '-o', library, SOURCE]);
  return status === 0 ? library : 'counter';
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
