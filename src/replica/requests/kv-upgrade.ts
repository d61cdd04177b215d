/**
 * Finds the command that upgrades the kv machine in a batch. The machine ignores the leader's calendar before that
 * command, so the leader must log the calendar between it and the commands that follow.
 * @hot
 */
import { align } from '../../base/bits.ts';
import { encodeUpgrade, upgradeVersion } from '../../machine/kv/protocol/encode.ts';
import { KV_UPGRADE, SIDECAR_PREFIX_BYTES } from '../../machine/kv/protocol/layout.ts';
import {
  BATCH_HEADER_BYTES,
  COMMAND_HEADER_BYTES,
  RECORD_ALIGNMENT,
  RECORD_TYPE_SHIFT,
  RECORD_TYPE_WORD,
  TYPE_COMMAND,
} from '../../platform/memory/layout.ts';

const UPGRADE_BYTES = encodeUpgrade().length;
/** The first kv version that has a calendar. */
const CALENDAR_VERSION = 3;

/** Returns the length of the batch at `offset` up to the end of its first such upgrade, or 0 if it has none. */
export function lengthThroughUpgrade(bytes: Uint8Array, words: Int32Array, offset: number, length: number): number {
  for (let at = offset + BATCH_HEADER_BYTES; at < offset + length; ) {
    const size = words[at >> 2];
    const payload = at + COMMAND_HEADER_BYTES;
    const markBytes = size - COMMAND_HEADER_BYTES - UPGRADE_BYTES;
    const isCandidate =
      (markBytes === 0 || markBytes === SIDECAR_PREFIX_BYTES) &&
      bytes[payload + markBytes] === KV_UPGRADE &&
      words[(at >> 2) + RECORD_TYPE_WORD] >>> RECORD_TYPE_SHIFT === TYPE_COMMAND;
    const end = at + size;
    at += align(size, RECORD_ALIGNMENT);
    // reason: a view is allocated only for a command that looks like an upgrade
    if (isCandidate && upgradeVersion(bytes.subarray(payload, end)) >= CALENDAR_VERSION) return at - offset;
  }
  return 0;
}
