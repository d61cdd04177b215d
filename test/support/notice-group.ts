/** A group of cores whose members are far apart, so that they use vote notices. */
import * as M from '../../src/paxos/message.ts';
import { message, TIMING } from './core.ts';
import type { Filter } from './core-group.ts';
import { GRANTS, GrantGroup } from './grant-group.ts';

export const ROUND_TRIP_MS = 20;

export const isVoteNotice: Filter = (one) => M.isCommitNotice(one) && one[M.HEARTBEAT_VOTED_SLOTS] > 0;

export class NoticeGroup extends GrantGroup {
  constructor(members = 3, terms = GRANTS, timing = TIMING) {
    super(members, terms, timing);
    for (const { inputs } of this.replicas)
      for (let member = 0; member < members; member++) inputs.setRoundTrip(member, 1000 * ROUND_TRIP_MS);
  }

  get commits(): number[] {
    return this.replicas.map((replica) => replica.commitWatermark);
  }

  /** Gives `leader` the header of a FORWARD that `member` sends now. */
  forward(member: number, leader = 0): this {
    const { commitWatermark: commit, notices } = this.replicas[member];
    const header = message(M.FORWARD, { from: member, ballot: notices.requestBallot, commit });
    this.act(leader, (replica) => replica.notices.onForward(header));
    return this;
  }

  /** Proposes a command that `member` has forwarded, and returns the members to which a vote notice is sent. */
  write(member = 1): number[] {
    const before = this.network.length;
    this.forward(member).propose();
    return this.network
      .slice(before)
      .filter(isVoteNotice)
      .map((notice) => notice[M.M_TO]);
  }
}
