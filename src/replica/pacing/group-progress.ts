/**
 * How far each voter has applied one group's log, according to its heartbeat responses.
 * @hot
 */
import { MEMBERS_MAX, TICK_MS } from '../../base/limits.ts';
import { HEARTBEAT_APPLIED, M_COMMIT, M_FROM } from '../../paxos/message.ts';
import type { ReplicaView } from '../../paxos/replica-view.ts';
import type { PaceInterval, VoterPace } from './voter-pace.ts';
import { WorkHistory } from './work-history.ts';

/** What a voter has applied during a longer gap between its reports says nothing about its present speed. */
const CONTINUOUS_MS = 2000;

export interface PacedGroup {
  readonly isLeader: boolean;
  readonly state: Pick<ReplicaView, 'configuration' | 'selfBit' | 'timing' | 'roundTripsUs' | 'isQuiesced'>;
}

export class GroupProgress {
  readonly replica: PacedGroup;
  readonly history = new WorkHistory();
  /** True while the worker's pacer visits this group. */
  isListed = false;
  /** The work that the pacer has counted. */
  countedMs = 0;
  readonly #clockMs: Float64Array;
  /** By member: its last reported watermarks, the time of that report, and the watermark at the last visit or -1. */
  readonly #applied = new Float64Array(MEMBERS_MAX);
  readonly #committed = new Float64Array(MEMBERS_MAX);
  readonly #heardAtMs = new Float64Array(MEMBERS_MAX).fill(Number.NEGATIVE_INFINITY);
  readonly #visited = new Float64Array(MEMBERS_MAX).fill(-1);

  constructor(replica: PacedGroup, clockMs: Float64Array) {
    this.replica = replica;
    this.#clockMs = clockMs;
  }

  onReply(message: Float64Array): void {
    const from = message[M_FROM];
    if (this.#clockMs[0] - this.#heardAtMs[from] > CONTINUOUS_MS) this.#visited[from] = -1;
    this.#applied[from] = message[HEARTBEAT_APPLIED];
    this.#committed[from] = message[M_COMMIT];
    this.#heardAtMs[from] = this.#clockMs[0];
  }

  /** Adds the backlog of each responsive voter, and what it has completed since the last call, to its entry in `paces`. */
  addTo(paces: readonly VoterPace[], { longestMs }: PaceInterval): void {
    const { configuration, timing, roundTripsUs } = this.replica.state;
    const silentMs = timing.electionTimeoutTicks * (timing.tickMs ?? TICK_MS) + 4 * longestMs;
    for (let m = 0, left = configuration.quorums.voters & configuration.peers; left !== 0; m++, left >>>= 1) {
      const visited = this.#visited[m];
      const applied = this.#applied[m];
      const ageMs = this.#clockMs[0] - this.#heardAtMs[m];
      if ((left & 1) === 0 || ageMs > silentMs) continue;
      this.#visited[m] = applied;
      const pace = paces[m];
      const backlogMs = this.history.msFrom(applied);
      pace.isHeard = true;
      pace.roundTripMs = roundTripsUs[m] / 1000;
      // Slots that have not reached the voter wait for its link or its disk, and not for its machine.
      pace.backlogMs += backlogMs - this.history.msFrom(this.#committed[m]);
      if (visited >= 0 && applied > visited) pace.completedMs += this.history.msFrom(visited) - backlogMs;
    }
  }
}
