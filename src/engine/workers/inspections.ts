/**
 * Queries to one replica's own machine, for audits: asked on the control port, answered there, and settled in any case, also
 * when the worker dies in between.
 */

import type { WorkerAllocation } from '../../api/events.ts';
import { SynodError } from '../../base/errors.ts';
import { REPLY_OK } from '../../platform/memory/layout.ts';
import type { WorkerMessage } from '../../replica/worker/protocol.ts';
import type { WorkerSlot } from './supervisor.ts';

/** What a replica's own machine answered, and how far it had applied. */
export interface Inspection {
  applied: number;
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

  /** `post` sends the query under the number it is given. */
  ask(slot: WorkerSlot, post: (requestId: number) => void): Promise<Inspection> {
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
    else
      pending.reject(new SynodError('ERR_SYNOD_MACHINE_FAILED', `The query threw: ${new TextDecoder().decode(reply)}`));
  }

  /** The worker died, or stops with its handle: what it was asked will not be answered. */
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
    `Worker ${slot.worker} of replica ${slot.replica} is down: try again once it is back.`,
  );
}

/** Measurements of bytes allocated inside the workers: asked of all of them, answered by each in the order of asking. */
export class Allocations {
  #waiting: ((found: WorkerAllocation) => void)[] = [];

  settle(slot: WorkerSlot, { bytes, commands }: Extract<WorkerMessage, { kind: 'allocation' }>): void {
    this.#waiting.shift()?.({ replica: slot.replica, worker: slot.worker, bytes, commands });
  }

  /** One figure per worker when it stops; zeros when it starts. */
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
