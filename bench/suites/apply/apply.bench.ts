/**
 * Measures the cost of applying commands at one replica: the session check, the state machine, storing replies and
 * updating the digest. It runs in one thread, without a log or ring buffers. Compare it with the `engine` suite to see
 * how much of a command's total cost is spent in applying it.
 */

import { align, highWord } from '../../../src/base/bits.ts';
import type { HostedMachine } from '../../../src/machine/hosted-machine.ts';
import { KvSidecar } from '../../../src/machine/hosting/sidecar.ts';
import { KvMachine } from '../../../src/machine/kv/machine.ts';
import { loadNative } from '../../../src/platform/addon/binding.ts';
import { Applier } from '../../../src/replica/apply/applier.ts';
import { SessionTable } from '../../../src/replica/apply/session-table.ts';
import {
  BATCH_HEADER_BYTES,
  BATCH_MAGIC,
  COMMAND_HEADER_BYTES,
  COMMAND_NUMBER_LOW_WORD,
  COMMAND_SESSION_WORD,
  RECORD_ALIGNMENT,
  RECORD_TYPE_SHIFT,
  RECORD_TYPE_WORD,
  TYPE_COMMAND,
} from '../../../src/rings/layout.ts';
import { KV_PUT, kv, kvCommandBytes } from '../../../src/wire/kv/single-key.ts';
import { CounterMachine } from '../../../test/support/counter.ts';
import type { Settings } from '../../harness/flags.ts';
import { type BenchCase, type Subject, windowed } from '../../harness/harness.ts';

const BATCH_COMMANDS = 1024;
/**
 * The number of prebuilt batches that are applied in rotation. Using many keeps them from staying in the CPU caches,
 * which the batches of a real log would not do either.
 */
const VALUES = 64;

export function applyCases(): BenchCase[] {
  // The machine prefetches through the addon.
  loadNative('auto');
  return [
    windowed('apply', 'counter', ({ settings }) => applying(settings, new KvSidecar(new CounterMachine()))),
    windowed('apply', 'kv', ({ settings }) => applying(settings, new KvMachine())),
  ];
}

/**
 * Prebuilt batches of put commands to random keys, all from one client session, encoded as they would be in the log.
 */
class Values {
  readonly #words: Int32Array[] = [];
  readonly #bytes: Uint8Array[] = [];
  readonly length: number;
  readonly #recordWords: number;
  #number = 1;

  constructor({ payload, keys, seed }: Settings, session: number) {
    const size = COMMAND_HEADER_BYTES + payload;
    this.#recordWords = align(size, RECORD_ALIGNMENT) / 4;
    this.length = BATCH_HEADER_BYTES + 4 * this.#recordWords * BATCH_COMMANDS;
    let drawn = seed;
    for (let value = 0; value < VALUES; value++) {
      const bytes = new Uint8Array(new SharedArrayBuffer(this.length));
      const words = new Int32Array(bytes.buffer);
      words[0] = BATCH_MAGIC;
      for (let i = 0; i < BATCH_COMMANDS; i++) {
        drawn = (Math.imul(drawn, 1664525) + 1013904223) | 0;
        const word = BATCH_HEADER_BYTES / 4 + i * this.#recordWords;
        words[word] = size;
        words[word + COMMAND_SESSION_WORD] = session;
        const key = Buffer.from(`key-${String((drawn >>> 8) % keys).padStart(12, '0')}`);
        bytes.set(
          kv.put(key, new Uint8Array(payload - kvCommandBytes(KV_PUT, key.length, 0))),
          4 * word + COMMAND_HEADER_BYTES,
        );
      }
      this.#words.push(words);
      this.#bytes.push(bytes);
    }
  }

  /** Returns a prebuilt batch with fresh request numbers, so that its commands count as new ones and not as retries. */
  next(value: number): { bytes: Uint8Array; words: Int32Array } {
    const [bytes, words] = [this.#bytes[value % VALUES] as Uint8Array, this.#words[value % VALUES] as Int32Array];
    for (let i = 0; i < BATCH_COMMANDS; i++) {
      const word = BATCH_HEADER_BYTES / 4 + i * this.#recordWords;
      words[word + RECORD_TYPE_WORD] = (TYPE_COMMAND << RECORD_TYPE_SHIFT) | highWord(this.#number);
      words[word + COMMAND_NUMBER_LOW_WORD] = this.#number;
      this.#number += 1;
    }
    return { bytes, words };
  }
}

function applying(settings: Settings, machine: HostedMachine): Subject {
  const sessions = new SessionTable();
  const applier = new Applier(machine, sessions);
  const values = new Values(settings, sessions.open(1, 0, 0));
  let slot = 0;
  return {
    operation: 'commands',
    window() {
      for (let value = 0; value < VALUES; value++) {
        const { bytes, words } = values.next(slot);
        applier.applyValue(bytes, words, 0, values.length, slot);
        slot += 1;
      }
      return VALUES * BATCH_COMMANDS;
    },
    hash: () => applier.digest,
    figures: (commands, seconds) => ({
      payloadBytes: settings.payload,
      keys: settings.keys,
      nsPerCommand: (seconds * 1e9) / commands,
    }),
  };
}
