/**
 * Injects disk rollbacks: a member's disk is copied at a random time, and later replaced by that copy. The member then
 * starts either as unverified, because it detects the copy, or as rolled back, because its peers know a later state. A
 * whole cluster can also move to current copies, which makes every member unverified although no data is lost.
 */
import type { Prng } from '../../src/base/prng.ts';
import type { LogPosition } from '../../src/base/types.ts';
import type { GroupDriver } from '../../src/replica/group/driver.ts';
import type { Struck } from './fault-strikes.ts';
import type { FaultMix } from './faults.ts';
import type { SimDisk } from './sim-disk.ts';
import type { SimMember } from './sim-member.ts';
import type { SnapshotShelf } from './sim-snapshots.ts';

/** A copy of a member's WAL segments and snapshots. */
export interface DiskCopy {
  segments: Map<LogPosition, { bytes: Uint8Array; end: number }>;
  shelves: SnapshotShelf[];
}

export function copyOf(disk: SimDisk, shelves: readonly SnapshotShelf[]): DiskCopy {
  const segments = [...disk.segments].map(([base, { bytes, end }]) => [base, { bytes: bytes.slice(), end }] as const);
  return { segments: new Map(segments), shelves: shelves.map((shelf) => new Map(shelf)) };
}

/** True if the replica is rejoining or unverified, and so may have lost votes. */
export function isOnWayBack({ replica: { state } }: GroupDriver): boolean {
  return state.isRejoining || state.isUnverified;
}

export class Copies {
  readonly #struck: Struck;
  readonly #faults: FaultMix;
  readonly #prng: Prng;
  readonly #copies = new Map<SimMember, DiskCopy>();

  constructor(struck: Struck, faults: FaultMix, prng: Prng) {
    this.#struck = struck;
    this.#faults = faults;
    this.#prng = prng;
  }

  /**
   * May copy a disk, roll one back, or move the whole cluster to copies. The last two happen only if `isSound`, which
   * means that no member has lost state.
   */
  strike(isSound: boolean): void {
    const { members, mayForget } = this.#struck;
    const prng = this.#prng;
    if (prng.chance(this.#faults.oldCopy * 2)) {
      const member = prng.pick(members);
      if (member.disk.segments.size > 0) this.#copies.set(member, copyOf(member.disk, member.snapshots.shelves));
    }
    const goesBack = prng.chance(this.#faults.oldCopy);
    const moves = prng.chance(this.#faults.move);
    if (!isSound || !mayForget()) return;
    if (moves) this.#moveAll();
    else if (goesBack) this.#putBack(prng.pick(members));
  }

  #putBack(member: SimMember): void {
    const copy = this.#copies.get(member);
    if (copy === undefined) return;
    const { counts, crash, say } = this.#struck;
    this.#copies.delete(member);
    crash(member.index, 'its disk is replaced');
    // Every second rollback is one that a peer detects, because it knows later responses of the member.
    member.putBack(copy, counts.oldCopy % 2 === 1);
    counts.oldCopy += 1;
    say(`member ${member.index} gets an old copy of its disk`);
  }

  #moveAll(): void {
    const { members, counts, crash, say } = this.#struck;
    for (const member of members) {
      crash(member.index, 'the cluster moves');
      member.doubt();
    }
    counts.move += 1;
    say('all disks are copies, as old as they were');
  }
}
