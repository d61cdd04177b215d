/**
 * The mark that addresses a payload to the kv machine beside a user's machine (machine/kv/sidecar). A kv machine that
 * runs alone skips the mark too, because nodes that already have the user's machine send it while that is being added.
 * @hot
 */
import type { Command } from '../../../api/state-machine.ts';
import { BESIDE_MARK_BYTES, besideMark } from './layout.ts';

const MARK_BYTES = besideMark();
const MARK = new Int32Array(MARK_BYTES.buffer);

/** Opcodes of kv commands are below this. JSON, `structured` and keyed commands begin with a higher byte. */
export const KV_OPCODES_END = 0x20;

export function isMarked(words: Int32Array, word: number, length: number): boolean {
  if (words[word] !== MARK[0] || length < BESIDE_MARK_BYTES) return false;
  return words[word + 1] === MARK[1] && words[word + 2] === MARK[2] && words[word + 3] === MARK[3];
}

/** Removes the mark from a command, and returns false if it has none. */
export function skipMark(command: Command): boolean {
  if (!isMarked(command.words, command.offset >> 2, command.length)) return false;
  command.offset += BESIDE_MARK_BYTES;
  command.length -= BESIDE_MARK_BYTES;
  return true;
}

export function startsWithMark(payload: Uint8Array): boolean {
  for (let i = 0; i < BESIDE_MARK_BYTES; i++) if (payload[i] !== MARK_BYTES[i]) return false;
  return true;
}
