/**
 * Decides whether a run has settled: all requests are answered, and in each group that has not stopped, all members
 * have applied the same slots.
 */
import type { GroupId } from '../../src/base/types.ts';
import type { SimClient } from './sim-client.ts';
import type { SimMember } from './sim-member.ts';

export class Settling {
  readonly #members: readonly SimMember[];
  readonly #clients: readonly SimClient[];
  readonly #groups: number;
  /** The groups that have stopped at a command that their machine cannot apply. The run does not wait for them. */
  readonly stopped = new Set<GroupId>();

  constructor(members: readonly SimMember[], clients: readonly SimClient[], groups: number) {
    this.#members = members;
    this.#clients = clients;
    this.#groups = groups;
  }

  /** The member that leads a group in the highest ballot. */
  leaderOf(group: GroupId): SimMember | undefined {
    let leader: SimMember | undefined;
    let highest = -1;
    for (const member of this.#members) {
      const replica = member.life?.groups[group]?.driver.replica;
      if (replica === undefined || !replica.isLeader || replica.state.promisedBallot <= highest) continue;
      leader = member;
      highest = replica.state.promisedBallot;
    }
    return leader;
  }

  get isSettled(): boolean {
    const isWaiting = ({ group, inFlight, writes }: SimClient): boolean =>
      !this.stopped.has(group) && (inFlight > 0 || !writes.isOpen);
    if (this.#clients.some(isWaiting)) return false;
    for (let group = 0; group < this.#groups; group++)
      if (!this.stopped.has(group) && !this.#isGroupSettled(group)) return false;
    return true;
  }

  #isGroupSettled(group: GroupId): boolean {
    const leader = this.leaderOf(group)?.life?.groups[group]?.driver;
    if (leader === undefined || leader.appliedWatermark < leader.replica.readIndex) return false;
    const applied = this.#members
      .filter((member) => !member.isOut)
      .map((member) => member.life?.groups[group]?.driver.appliedWatermark ?? -1);
    return applied.every((watermark) => watermark === applied[0] && watermark > 0);
  }

  /** Describes the applied and commit watermarks of all members, and the number of clients that are still waiting. */
  get where(): string {
    const groupsOf = (member: SimMember): string =>
      (member.life?.groups ?? [])
        .map(({ driver: { appliedWatermark, replica } }) => `${appliedWatermark}/${replica.commitWatermark}`)
        .join(',');
    const waiting = this.#clients.filter(({ inFlight }) => inFlight > 0).length;
    return `${this.#members.map((member) => groupsOf(member) || 'down').join(' ')}, ${waiting} clients wait`;
  }

  /** Describes a member whose machine lacks an acknowledged command or has applied a dropped one, or is ''. */
  get loss(): string {
    for (const member of this.#members) {
      if (member.isOut) continue;
      for (const { group, session, ended, dropped } of this.#clients) {
        const { numbers, values } = member.life?.groups[group]?.machine ?? {};
        const applied = dropped.find((value) => values?.has(value));
        if (applied !== undefined) return `member ${member.index} applied the dropped command ${applied}`;
        if (this.stopped.has(group)) continue;
        for (const { name, acknowledged } of [...ended, session])
          if (acknowledged > 0 && (numbers?.get(name) ?? 0) < acknowledged)
            return `member ${member.index} lost acknowledged commands of session ${name}`;
      }
    }
    return '';
  }
}
