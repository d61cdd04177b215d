/** Wraps an upgraded kv machine so that tests can call it with strings. */

import { KvMachine } from '../../src/machine/kv/machine.ts';
import { type AtomicAnswer, readAtomic } from '../../src/wire/kv/decode.ts';
import { encodeAtomic, encodeUpgrade, type Item } from '../../src/wire/kv/encode.ts';
import { MachineCalls } from './machine-calls.ts';

export const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
export const text = (value: Uint8Array | undefined): string => new TextDecoder().decode(value);

export class UpgradedKv {
  readonly machine = new KvMachine();
  readonly calls = new MachineCalls(this.machine);

  constructor() {
    this.calls.apply(encodeUpgrade());
  }

  run(operations: readonly Item[], logTimeMs = 0, checks: readonly Item[] = [], others: readonly Item[] = []) {
    return readAtomic(this.calls.apply(encodeAtomic(checks, operations, others), logTimeMs));
  }

  /** Returns the status of each result, and its value as a string. */
  results(answer: AtomicAnswer): [status: number, value: string][] {
    return answer.results.map(({ status, value }) => [status, text(value)]);
  }
}
