/**
 * Stands for the application threads of the simulated nodes, which read under the lease or read grant that their worker
 * has published, even while that worker is paused. It checks every moment at which such a read could begin: the read
 * must wait for every slot that any member has committed (rules W5, W6, S29).
 */
import type { Prng } from '../../src/base/prng.ts';
import type { GroupId, MemberIndex, Slot } from '../../src/base/types.ts';
import { MARK_ANY } from '../../src/rings/key-marks.ts';
import { LEASE_END, LEASE_INDEX, loadLease } from '../../src/rings/lane-lease.ts';
import { LANE_READS_LEASE } from '../../src/rings/layout.ts';
import type { FaultCounts } from './fault-counts.ts';
import type { FaultMix } from './faults.ts';
import type { SimClient } from './sim-client.ts';
import type { SimMember } from './sim-member.ts';

export class LocalReadChecker {
  readonly #members: readonly SimMember[];
  readonly #clients: readonly SimClient[];
  readonly #counts: FaultCounts;
  readonly #committed: Slot[] = [];
  readonly #lease = new Float64Array(2);

  constructor(members: readonly SimMember[], clients: readonly SimClient[], counts: FaultCounts) {
    this.#members = members;
    this.#clients = clients;
    this.#counts = counts;
  }

  /** Starts the clocks at the limits of their drift. Most runs mostly read, so that workers too answer under grants. */
  prepare({ drift }: FaultMix, prng: Prng): void {
    for (const { clock } of this.#members) clock.rate = 1 + prng.pick([-drift, drift]);
    const share = prng.pick([1, 0.25, 0.1]);
    for (const client of this.#clients) {
      client.writeChance *= share;
      client.readChance /= share;
    }
  }

  onCommit(member: MemberIndex, group: GroupId, watermark: Slot): void {
    const { life } = this.#members[member];
    const isFollower = life?.groups[group].driver.replica.isLeader === false;
    if (isFollower && watermark > (this.#committed[group] ?? 0)) this.#counts.earlyCommit += 1;
    this.#committed[group] = Math.max(this.#committed[group] ?? 0, watermark);
  }

  /** Makes the nodes with clients ask for grants, as a get does. */
  use(): void {
    for (const { home, group } of this.#clients) {
      const { marks, life } = this.#members[home];
      const holders = life?.groups[group].driver.replica.state.holders ?? 0;
      if ((holders & (holders - 1)) !== 0) this.#counts.severalHolders += 1;
      marks[group]?.noteUse();
    }
  }

  /** Returns a violation or ''. */
  check(): string {
    const lease = this.#lease;
    for (const { home, group, lanes } of this.#clients) {
      const { clock, life, marks } = this.#members[home];
      const lane = lanes.find(({ kind }) => kind === LANE_READS_LEASE);
      if (life === undefined || lane === undefined) continue;
      if (!loadLease(lane.words, lease) || clock.now >= lease[LEASE_END]) continue;
      if (!life.groups[group].driver.replica.isLeader) this.#counts.grantedRead += 1;
      const index = Math.max(lease[LEASE_INDEX], marks[group]?.load(MARK_ANY) ?? 0);
      if (index < this.#committed[group])
        return `member ${home} may read group ${group} locally at ${index}, but ${this.#committed[group]} slots are committed`;
    }
    return '';
  }
}
