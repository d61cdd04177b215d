/**
 * The queries behind `topKeys`. A worker answers them itself, so they reach no machine and are never logged. A handle sends
 * them only to the replicas of its own process.
 *
 *   query   sidecar mark │ KV_USAGE │ JSON of a UsageQuery          reply   JSON of a Measured or a Scanned
 */

import type { Routing } from '../../api/routing.ts';
import type { Command } from '../../api/state-machine.ts';
import { encodeUtf8 } from '../../base/utf8.ts';
import { SIDECAR_PREFIX_BYTES, sidecarPrefix } from './layout.ts';
import { isMarked } from './sidecar-mark.ts';

export const KV_USAGE = 29;
export const USAGE_HEADER_BYTES = SIDECAR_PREFIX_BYTES + 1;

/** What tells a machine's calls and values from those of the store. */
export type KeyForm = Pick<Routing, 'isKvBeside' | 'isStoreBacked' | 'isPartitioned'>;

/** A scan continues at the stored key `from`, which is binary text. */
export type UsageQuery = { form: KeyForm } & (
  | { step: 'start' | 'stop'; id: number }
  | { step: 'scan'; from: string; limit: number }
);

/** The writes of the busiest owners (wire/kv/key-owners). It is null for an unknown measurement. */
export type Measured = { elapsedMs: number; counts: [owner: string, calls: number][] } | null;

export type OwnerSize = [owner: string, bytes: number, values: number];

/** `sizes` has the largest owners of a step, and those at its two ends, which may be incomplete. The last one comes last. */
export interface Scanned {
  sizes: OwnerSize[];
  next: string | null;
}

export const encodeUsageQuery = (query: UsageQuery): Uint8Array =>
  Buffer.concat([sidecarPrefix(), Uint8Array.of(KV_USAGE), encodeUtf8(JSON.stringify(query))]);

export const isUsageQuery = ({ bytes, words, offset, length }: Command): boolean =>
  length > USAGE_HEADER_BYTES &&
  bytes[offset + SIDECAR_PREFIX_BYTES] === KV_USAGE &&
  isMarked(words, offset >> 2, length);
