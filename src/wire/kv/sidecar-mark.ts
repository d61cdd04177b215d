/**
 * Recognizes the sidecar mark, a 16-byte prefix that routes a payload to the kv machine running beside a user's machine
 * (machine/hosting). A standalone kv machine also accepts and skips the prefix. That is needed during a rolling
 * deployment that adds a user's machine to a kv cluster, because the updated nodes already send prefixed payloads.
 * @hot
 */
import type { Command } from '../../api/state-machine.ts';
import { SIDECAR_PREFIX_BYTES, sidecarPrefix } from './layout.ts';

const MARK_BYTES = sidecarPrefix();
const MARK = new Int32Array(MARK_BYTES.buffer);

/**
 * The first byte of every kv command, its opcode, is below this value. Commands of a user's machine start with a higher
 * byte if they use the `json` or `structured` codec or begin with a routing key.
 */
export const KV_OPCODES_END = 0x20;

export function isMarked(words: Int32Array, word: number, length: number): boolean {
  if (words[word] !== MARK[0] || length < SIDECAR_PREFIX_BYTES) return false;
  return words[word + 1] === MARK[1] && words[word + 2] === MARK[2] && words[word + 3] === MARK[3];
}

/**
 * If the command starts with the prefix that routes it to the kv machine, advances the command's offset past the prefix
 * and returns true. Otherwise returns false.
 */
export function skipMark(command: Command): boolean {
  if (!isMarked(command.words, command.offset >> 2, command.length)) return false;
  command.offset += SIDECAR_PREFIX_BYTES;
  command.length -= SIDECAR_PREFIX_BYTES;
  return true;
}

export function startsWithMark(payload: Uint8Array): boolean {
  for (let i = 0; i < SIDECAR_PREFIX_BYTES; i++) if (payload[i] !== MARK_BYTES[i]) return false;
  return true;
}

/**
 * Returns true if `chunk` is the 16-byte marker that starts a snapshot containing both a kv machine and a user's
 * machine.
 */
export function isMark(chunk: Uint8Array): boolean {
  return chunk.length === SIDECAR_PREFIX_BYTES && isMarked(new Int32Array(chunk.slice().buffer), 0, chunk.length);
}
