/**
 * Tracks the queries that `inspect` sends to the state machine of one specific replica, for example to compare
 * replicas. The queries are sent over the worker's message port. Each query is either answered or rejected, even if the
 * worker dies.
 */

import type { WorkerAllocation } from '../../api/status/events.ts';
import { SynodError } from '../../base/errors.ts';
import type { WorkerMessage } from '../../replica/worker/protocol.ts';
import { REPLY_OK } from '../../rings/layout.ts';
import { queryFailure } from '../calls/errors.ts';
import type { WorkerSlot } from './supervisor.ts';

/**
 * The reply of a replica's own machine, and how far that replica had applied the log.
 *
 * @category Advanced
 */
export interface Inspection {
  /** The replica had applied all slots below this one when it answered. */
  applied: number;
  /** The machine's answer to the query. */
  reply: Uint8Array;
}

type InspectedMessage = Extract<WorkerMessage, { kind: 'inspected' }>;

interface Pending {
  slot: WorkerSlot;
  resolve(inspection: Inspection): void;
  reject(error: SynodError): void;
}

export class Inspections {
  readonly #pending = new Map<number, Pending>();
  #nextRequest = 1;

  /**
   * Registers a query to a worker and resolves with the reply. The `post` callback must send the query with the request
   * id that it receives.
   */
  request(slot: WorkerSlot, post: (requestId: number) => void): Promise<Inspection> {
    if (!slot.isUp) return Promise.reject(workerDown(slot));
    const requestId = this.#nextRequest++;
    return new Promise((resolve, reject) => {
      this.#pending.set(requestId, { slot, resolve, reject });
      post(requestId);
    });
  }

  settle({ requestId, status, applied, reply }: InspectedMessage): void {
    const pending = this.#pending.get(requestId);
    if (pending === undefined) return;
    this.#pending.delete(requestId);
    if (status === REPLY_OK) pending.resolve({ applied, reply });
    else pending.reject(queryFailure(reply));
  }

  /** Rejects the pending queries to a worker, after the worker has died or because the cluster or node is closing. */
  fail(slot: WorkerSlot, error = workerDown(slot)): void {
    for (const [requestId, pending] of this.#pending) {
      if (pending.slot !== slot) continue;
      this.#pending.delete(requestId);
      pending.reject(error);
    }
  }
}

function workerDown(slot: WorkerSlot): SynodError {
  return new SynodError(
    'ERR_SYNOD_WORKER_START',
    `Worker ${slot.worker} of replica ${slot.replica} is down. Try again after it has restarted.`,
  );
}

/** Measures the bytes allocated inside the workers. Responses are matched to requests in arrival order. */
export class Allocations {
  #waiting: ((found: WorkerAllocation) => void)[] = [];

  settle(slot: WorkerSlot, { bytes, commands }: Extract<WorkerMessage, { kind: 'allocation' }>): void {
    this.#waiting.shift()?.({ replica: slot.replica, worker: slot.worker, bytes, commands });
  }

  /**
   * Tells the workers to start or stop measuring their memory allocations. Resolves with one result per worker; the
   * results are all zero if `phase` is 'start'.
   */
  measure(
    slots: readonly WorkerSlot[],
    phase: 'start' | 'stop',
    post: (slot: WorkerSlot) => void,
  ): Promise<WorkerAllocation[]> {
    const answers = slots.map((slot): Promise<WorkerAllocation> => {
      const isOver = phase === 'stop';
      const answer = isOver ? new Promise<WorkerAllocation>((resolve) => this.#waiting.push(resolve)) : undefined;
      post(slot);
      return answer ?? Promise.resolve({ replica: slot.replica, worker: slot.worker, bytes: 0, commands: 0 });
    });
    return Promise.all(answers);
  }
}
