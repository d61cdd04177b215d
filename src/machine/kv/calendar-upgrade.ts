/**
 * Recognizes the command after which a kv machine accepts the leader's calendar (replica/requests/kv-upgrade).
 * @hot
 */
import { encodeUpgrade } from '../../wire/kv/encode.ts';
import { KV_UPGRADE, KV_VERSION_LATEST, SIDECAR_PREFIX_BYTES } from '../../wire/kv/layout.ts';

const UPGRADE = encodeUpgrade();
const UPGRADE_BYTES = UPGRADE.length;
const VERSION_BYTE = 4;
/** The first kv version that has a calendar. */
const CALENDAR_VERSION = 3;

/** True if the payload at `offset`, with or without the sidecar's mark, upgrades to a kv version that has a calendar. */
export function isCalendarUpgrade(bytes: Uint8Array, offset: number, length: number): boolean {
  if (length !== UPGRADE_BYTES && length !== SIDECAR_PREFIX_BYTES + UPGRADE_BYTES) return false;
  const at = offset + length - UPGRADE_BYTES;
  if (bytes[at] !== KV_UPGRADE) return false;
  for (let i = VERSION_BYTE + 1; i < UPGRADE_BYTES; i++) if (bytes[at + i] !== UPGRADE[i]) return false;
  return bytes[at + VERSION_BYTE] >= CALENDAR_VERSION && bytes[at + VERSION_BYTE] <= KV_VERSION_LATEST;
}
