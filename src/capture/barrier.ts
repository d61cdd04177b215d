/** Finds the slot that a snapshot must reach to hold every acknowledged command, for backups and resharding. */

import type { CallOptions, SessionOptions } from '../api/options.ts';
import { SynodError } from '../base/errors.ts';
import type { GroupId, Slot } from '../base/types.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import type { StatusReader } from '../rings/status-block.ts';
import { isQueryError } from '../wire/refusals.ts';

/**
 * A dummy query that is safe to send to any state machine. It is sent as a linearizable read to wait for earlier
 * writes, and its reply is ignored.
 */
const BARRIER_QUERY = new Uint8Array(8);

export interface BarrierPort {
  /** The status of each replica of the shard in this process. */
  statusesOf(shard: GroupId): StatusReader[];
  failureOf(shard: GroupId): SynodError | undefined;
  read(key: string, query: Uint8Array, options: CallOptions): Promise<unknown>;
  session(options: SessionOptions): Promise<{ close(): void }>;
}

export function barrierOf(coordinator: Coordinator): BarrierPort {
  const { calls } = coordinator;
  return {
    statusesOf: (shard) => coordinator.statusesOf(shard),
    failureOf: (shard) => calls.failureOf(shard),
    read: (key, query, options) => coordinator.readInternal(key, query, options),
    session: (options) => calls.session(options),
  };
}

/**
 * Waits until a local replica has applied every command acknowledged before the call, and returns the replica's next
 * slot.
 */
export async function awaitApplied(port: BarrierPort, shard: GroupId, key: string, timeout?: number): Promise<Slot> {
  const options = timeout === undefined ? {} : { timeout };
  const applied = (): number => Math.max(...port.statusesOf(shard).map((status) => status.applied));
  await port.read(key, BARRIER_QUERY, options).catch(ignoreMachineError);
  const failure = port.failureOf(shard);
  if (failure !== undefined) throw failure;
  // A shard with an empty log cannot take a snapshot, so open a session to write a first log entry. The backup needs a
  // snapshot of every shard, because a restore uses it to start revisions above any that the old cluster may issue
  // later.
  if (applied() === 0) (await port.session({ key, ...options })).close();
  return Math.max(1, applied()) as Slot;
}

/**
 * Ignores the error if the state machine rejected the dummy query, and rethrows other errors. The query is a
 * linearizable read that is sent only to wait for earlier writes, and that wait is complete even if the machine rejects
 * the query.
 */
function ignoreMachineError(error: unknown): void {
  const hasPassed =
    error instanceof SynodError && (isQueryError(error) || error.code === 'ERR_SYNOD_PAYLOAD_TOO_LARGE');
  if (!hasPassed) throw error;
}
