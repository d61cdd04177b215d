/**
 * Whom a leader need not wake for a lone command. Replicas of one process share processors and disk, so a vote that nobody waits for delays those that count.
 * All members get each ACCEPT; those that were not needed for the last slot find it when they wake next, and write several votes at once.
 *
 *   slot n: all are woken, B answers first     n + 1, n + 2, …: B is woken     next tick, or enough slots: all are woken, and the first answers count anew
 *
 * Where B stalls, C wakes at its own next tick, answers, and is the one that is needed from then on. Timing only: the core knows nothing of it.
 * @hot
 */
import type { Tick } from '../../base/types.ts';
import { ACCEPTED_END, bytesOfValue, M_FROM, M_SLOT, M_VALUE_LENGTH } from '../../paxos/message.ts';
import type { ReplicaState } from '../../paxos/replica-state.ts';

/** Together they bound what waits in the ring of a member that sleeps. */
export const SPARED_SLOTS_MAX = 15;
export const SPARED_BYTES_MAX = 2048;

export type QuorumWakeupState = Pick<ReplicaState, 'tick' | 'commitWatermark' | 'configuration' | 'selfBit'>;

export class QuorumWakeup {
  /** Members that answered for an open slot since the last ACCEPT, a bit each. */
  #needed = 0;
  /** When all were woken last, and the slots since. */
  #tick: Tick = -1;
  #slots = 0;

  /** An ACCEPTED, before the core has it. */
  hear(accepted: Float64Array, state: QuorumWakeupState): void {
    if (accepted[ACCEPTED_END] > state.commitWatermark) this.#needed |= 1 << accepted[M_FROM];
  }

  /** Members that this ACCEPT need not wake, a bit each. The others are a quorum. */
  spare(accept: Float64Array, state: QuorumWakeupState): number {
    const { configuration, tick } = state;
    const needed = this.#needed;
    const isLone = accept[M_SLOT] === state.commitWatermark && bytesOfValue(accept[M_VALUE_LENGTH]) <= SPARED_BYTES_MAX;
    const isRecent = tick === this.#tick && this.#slots < SPARED_SLOTS_MAX;
    const maySpare = isLone && isRecent && configuration.quorums.isAcceptQuorum(needed | state.selfBit);
    this.#needed = 0;
    this.#tick = tick;
    this.#slots = maySpare ? this.#slots + 1 : 0;
    return maySpare ? configuration.peers & ~needed : 0;
  }
}
