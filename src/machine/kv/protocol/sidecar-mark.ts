/**
 * The sidecar mark: a 16-byte prefix that addresses a payload to the kv machine that runs beside a user's machine
 * (machine/kv/sidecar). A standalone kv machine also accepts and skips the prefix, because while a user's machine is
 * being added to a kv cluster, the nodes that already have it send prefixed payloads.
 * @hot
 */
import type { Command } from '../../../api/state-machine.ts';
import { SIDECAR_PREFIX_BYTES, sidecarPrefix } from './layout.ts';

const MARK_BYTES = sidecarPrefix();
const MARK = new Int32Array(MARK_BYTES.buffer);

/** Opcodes of kv commands are below this. JSON, `structured` and keyed commands begin with a higher byte. */
export const KV_OPCODES_END = 0x20;

export function isMarked(words: Int32Array, word: number, length: number): boolean {
  if (words[word] !== MARK[0] || length < SIDECAR_PREFIX_BYTES) return false;
  return words[word + 1] === MARK[1] && words[word + 2] === MARK[2] && words[word + 3] === MARK[3];
}

/** Removes the sidecar prefix from a command. Returns false if the command has no such prefix. */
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
