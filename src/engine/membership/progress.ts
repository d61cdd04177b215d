/**
 * Tracks each member's progress during a membership change, for `status().members`. Every node reports its own progress
 * in its responses to probes, and polls the other nodes for theirs.
 */
import type { MemberEntry } from '../../paxos/member-set.ts';

const POLL_MS = 500;

/** The progress that a node reports about itself. */
export interface Told {
  /** The number of the node's shards that have reached the newest epoch. */
  shards: number;
  /** The number of slots that the node knows to be chosen, summed over all shards. */
  slots: number;
}

export interface ProgressPorts {
  id: number;
  isChanging(): boolean;
  members(): readonly MemberEntry[];
  own(): Told;
  /** Updates this node's response to probes with the current result of `own()`. */
  tell(): void;
  /** Resolves with undefined if the member does not answer or its version reports no progress. */
  ask(member: MemberEntry): Promise<Told | undefined>;
}

/** One member's progress in `status().members`. */
export interface Progress {
  shardsArrived: number;
  slotsBehind: number;
}

export class ChangeProgress {
  readonly #ports: ProgressPorts;
  readonly #reported = new Map<number, Told>();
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
    const { id, isChanging, members, tell, ask } = this.#ports;
    const isToTell = isChanging() || this.#wasChanging;
    this.#wasChanging = isChanging();
    if (isToTell) tell();
    if (!this.#wasChanging) {
      this.#reported.clear();
      return;
    }
    const others = members().filter((member) => member.id !== id);
    await Promise.all(
      others.map(async (member) => {
        const told = await ask(member);
        if (told === undefined) this.#reported.delete(member.id);
        else this.#reported.set(member.id, told);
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
    const told = id === this.#ports.id ? own : this.#reported.get(id);
    if (told === undefined) return undefined;
    const most = Math.max(own.slots, ...[...this.#reported.values()].map(({ slots }) => slots));
    return { shardsArrived: told.shards, slotsBehind: most - told.slots };
  }

  close(): void {
    clearInterval(this.#timer);
  }
}
