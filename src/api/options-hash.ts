/** Lets processes compare their `machineOptions` without exchanging them. */
import { createHash } from 'node:crypto';

/** The hash is short because the handshake's block has a fixed size. */
export const OPTIONS_HASH_LENGTH = 16;

/** Returns a hash in base64 that ignores the order of the keys. */
export function hashOptions(options: unknown): string {
  const sortKeys = (_key: string, value: unknown): unknown => {
    if (typeof value !== 'object' || value === null || Array.isArray(value)) return value;
    return Object.fromEntries(Object.entries(value).sort(([one], [other]) => (one < other ? -1 : 1)));
  };
  const text = JSON.stringify(options ?? null, sortKeys);
  return createHash('sha256').update(text).digest('base64').slice(0, OPTIONS_HASH_LENGTH);
}
