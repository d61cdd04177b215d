/**
 * The progress of each member during a change. Every node reports its own in answers to probes, and polls the others
 * for `status().members`.
 */
import type { MemberEntry } from '../../paxos/member-set.ts';

const LOOK_MS = 500;

/** The progress that a node reports about itself. */
export interface Told {
  /** The number of its shards in the newest epoch. */
  shards: number;
  /** The number of chosen slots that it has, summed over all shards. */
  slots: number;
}

export interface ProgressPorts {
  id: number;
  isChanging(): boolean;
  members(): readonly MemberEntry[];
  own(): Told;
  /** Publishes the current value of `own` to probing nodes. */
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
  readonly #told = new Map<number, Told>();
  readonly #timer: NodeJS.Timeout;
  #wasChanging = false;

  constructor(ports: ProgressPorts) {
    this.#ports = ports;
    this.#timer = setInterval(() => void this.look(), LOOK_MS).unref();
  }

  /**
   * Publishes and polls progress. It publishes once more after the change has ended here, because other nodes may still
   * be polling.
   */
  async look(): Promise<void> {
    const { id, isChanging, members, tell, ask } = this.#ports;
    const isToTell = isChanging() || this.#wasChanging;
    this.#wasChanging = isChanging();
    if (isToTell) tell();
    if (!this.#wasChanging) {
      this.#told.clear();
      return;
    }
    const others = members().filter((member) => member.id !== id);
    await Promise.all(
      others.map(async (member) => {
        const told = await ask(member);
        if (told === undefined) this.#told.delete(member.id);
        else this.#told.set(member.id, told);
      }),
    );
  }

  /** Returns undefined if no change is in progress or the member does not answer. */
  of(id: number): Progress | undefined {
    if (!this.#ports.isChanging()) return undefined;
    const own = this.#ports.own();
    const told = id === this.#ports.id ? own : this.#told.get(id);
    if (told === undefined) return undefined;
    const most = Math.max(own.slots, ...[...this.#told.values()].map(({ slots }) => slots));
    return { shardsArrived: told.shards, slotsBehind: most - told.slots };
  }

  close(): void {
    clearInterval(this.#timer);
  }
}
