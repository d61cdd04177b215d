/**
 * Simulates the heartbeats of the links between nodes, which all groups share. Both ends are notified if a link is
 * silent for long, because it is cut or one end is down. Quiesced groups rely on this to detect failures.
 */
import type { LinkCuts } from './fault-links.ts';
import type { SimMember } from './sim-member.ts';

const SILENT_TICKS = 50;

export class LinkWatch {
  readonly #members: readonly SimMember[];
  readonly #cuts: LinkCuts;
  /** For each pair of members, the number of consecutive ticks in which their link has been unusable. */
  readonly #silent: Int32Array;

  constructor(members: readonly SimMember[], cuts: LinkCuts) {
    this.#members = members;
    this.#cuts = cuts;
    this.#silent = new Int32Array(members.length ** 2);
  }

  tick(): void {
    for (const one of this.#members)
      for (const other of this.#members) if (one.index < other.index) this.#look(one, other);
  }

  #look(one: SimMember, other: SimMember): void {
    const pair = one.index * this.#members.length + other.index;
    const isCut = this.#cuts.isCut(one.index, other.index) || this.#cuts.isCut(other.index, one.index);
    this.#silent[pair] = one.isRunning && other.isRunning && !isCut ? 0 : this.#silent[pair] + 1;
    if (this.#silent[pair] !== SILENT_TICKS) return;
    one.suspect(other);
    other.suspect(one);
  }
}
