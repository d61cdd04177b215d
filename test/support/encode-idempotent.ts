/** Encodes the IDEMPOTENT command into an array of its own. */
import { CommandWriter } from '../../src/wire/kv/command-writer.ts';

const writer = new CommandWriter();

export function encodeIdempotent(
  id: Uint8Array,
  fingerprint: Uint8Array,
  keptMs: number,
  command: Uint8Array,
  flags = 0,
): Uint8Array {
  return writer.idempotent(id, fingerprint, keptMs, command, flags).slice();
}
