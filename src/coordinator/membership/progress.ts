/**
 * Tracks each member's progress during a membership change, for `status().members`. Every node reports its own progress
 * in its responses to probes, and polls the other nodes for theirs.
 */
import type { MemberEntry } from '../../paxos/member-set.ts';

const POLL_MS = 500;

/** The progress that a node reports about itself. */
export interface ReportedProgress {
  /** The number of the node's shards that have reached the newest epoch. */
  shards: number;
  /** The number of slots that the node knows to be chosen, summed over all shards. */
  slots: number;
}

export interface ProgressPorts {
  id: number;
  isChanging(): boolean;
  members(): readonly MemberEntry[];
  own(): ReportedProgress;
  /** Updates this node's response to probes with the current result of `own()`. */
  publish(): void;
  /** Resolves with undefined if the member does not answer or its version reports no progress. */
  probe(member: MemberEntry): Promise<ReportedProgress | undefined>;
}

/** One member's progress in `status().members`. */
export interface Progress {
  shardsArrived: number;
  slotsBehind: number;
}

export class ChangeProgress {
  readonly #ports: ProgressPorts;
  readonly #reported = new Map<number, ReportedProgress>();
  readonly #timer: NodeJS.Timeout;
  #wasChanging = false;

  constructor(ports: ProgressPorts) {
    this.#ports = ports;
    this.#timer = setInterval(() => void this.look(), POLL_MS).unref();
  }

  /**
   * Updates the progress that this node reports, and polls the other members for theirs. The report is updated once
   * more after the change has ended locally, because other nodes may still be polling.
   */
  async look(): Promise<void> {
    const { id, isChanging, members, publish, probe } = this.#ports;
    const shouldPublish = isChanging() || this.#wasChanging;
    this.#wasChanging = isChanging();
    if (shouldPublish) publish();
    if (!this.#wasChanging) {
      this.#reported.clear();
      return;
    }
    const others = members().filter((member) => member.id !== id);
    await Promise.all(
      others.map(async (member) => {
        const reported = await probe(member);
        if (reported === undefined) this.#reported.delete(member.id);
        else this.#reported.set(member.id, reported);
      }),
    );
  }

  /**
   * Returns the progress of member `id`, or undefined if no membership change is in progress or the member does not
   * answer.
   */
  of(id: number): Progress | undefined {
    if (!this.#ports.isChanging()) return undefined;
    const own = this.#ports.own();
    const reported = id === this.#ports.id ? own : this.#reported.get(id);
    if (reported === undefined) return undefined;
    const most = Math.max(own.slots, ...[...this.#reported.values()].map(({ slots }) => slots));
    return { shardsArrived: reported.shards, slotsBehind: most - reported.slots };
  }

  close(): void {
    clearInterval(this.#timer);
  }
}
