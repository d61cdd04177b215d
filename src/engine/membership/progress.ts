/**
 * How far each member is with a change. While one is under way every node says it of itself to whoever asks, and asks the others.
 *
 *   groups here ─▶ shards that have arrived, slots ─▶ what this node tells ◀── asked by the others │ their answers ─▶ status().members
 */
import type { MemberEntry } from '../../paxos/member-set.ts';

const LOOK_MS = 500;

/** What a node tells of itself. */
export interface Told {
  /** Shards whose members are the newest ones there. */
  shards: number;
  /** Chosen slots that it has, of all shards. */
  slots: number;
}

export interface ProgressPorts {
  id: number;
  isChanging(): boolean;
  members(): readonly MemberEntry[];
  own(): Told;
  /** This node tells others what `own` says now. */
  tell(): void;
  /** Undefined where the member does not answer, or is of a version that does not say. */
  ask(member: MemberEntry): Promise<Told | undefined>;
}

/** Of one member, in `status().members`. */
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

  /** Once more after the end: others may not be there yet, and ask. */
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

  /** Undefined where no change is under way, or the member does not answer. */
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
