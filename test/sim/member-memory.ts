/**
 * Buffers that a simulated member reuses across restarts, because allocating them would cost more than the rest of a
 * run. Reuse is safe because they are always written before they are read.
 */

import { LOG_SEGMENT_BYTES } from '../../src/base/limits.ts';
import type { GroupId, MemberIndex } from '../../src/base/types.ts';
import { Outbox } from '../../src/paxos/outbox.ts';

const CHUNKS = 2;

/** The 16 MiB WAL buffers of each member, allocated once per process. */
const chunkPool: SharedArrayBuffer[][] = [];
/** The outbox of each member and group. It can be reused, because it is drained before the member restarts. */
const outboxPool: Outbox[][] = [];

export function chunksOf(index: MemberIndex): SharedArrayBuffer[] {
  chunkPool[index] ??= Array.from({ length: CHUNKS }, () => new SharedArrayBuffer(LOG_SEGMENT_BYTES));
  return chunkPool[index];
}

export function outboxOf(index: MemberIndex, group: GroupId): Outbox {
  outboxPool[index] ??= [];
  const outboxes = outboxPool[index];
  outboxes[group] ??= new Outbox();
  return outboxes[group];
}
