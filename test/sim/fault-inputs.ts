/**
 * Plays the part of a node that limits its replicas for a while: it gives them a random epoch status or leader policy,
 * and takes it back later. A restart also ends it. The other inputs of the core follow from the faults of the disks.
 */
import { MEMBERS_MAX } from '../../src/base/limits.ts';
import type { Prng } from '../../src/base/prng.ts';
import type { Replica } from '../../src/paxos/replica.ts';
import { FOLLOWER } from '../../src/paxos/replica-state.ts';
import type { Struck } from './fault-strikes.ts';
import type { FaultMix } from './faults.ts';
import type { Life, SimMember } from './sim-member.ts';

/** Most of an epoch status matters only while a replica is unverified, which is brief. It is then drawn more often. */
const UNVERIFIED_FACTOR = 20;

/** Gives an input to a replica, and returns the function that takes it back. */
type Input = (replica: Replica) => () => void;

interface Limit {
  life: Life;
  endTick: number;
  undo: (() => void)[];
  /** For each group, true once its replica has been seen as a follower that may not lead. */
  isBarred: boolean[];
}

export class NodeInputs {
  readonly #struck: Struck;
  readonly #faults: FaultMix;
  readonly #prng: Prng;
  readonly #limits = new Map<SimMember, Limit>();

  constructor(struck: Struck, faults: FaultMix, prng: Prng) {
    this.#struck = struck;
    this.#faults = faults;
    this.#prng = prng;
  }

  strike(): void {
    for (const member of this.#struck.members) {
      const { life } = member;
      if (life === undefined || !member.isRunning) continue;
      const limit = this.#limits.get(member);
      if (limit?.life === life) this.#continue(member, limit);
      else this.#draw(member, life);
    }
  }

  #draw(member: SimMember, life: Life): void {
    const isUnverified = life.groups.some(({ driver }) => driver.replica.state.isUnverified);
    const prng = this.#prng;
    if (!prng.chance(this.#faults.nodeInput * (isUnverified ? UNVERIFIED_FACTOR : 1))) return;
    const input = isUnverified || prng.chance(0.5) ? this.#epochStatus(member) : this.#leaderPolicy(member);
    const undo = runningReplicas(life).map(input);
    const endTick = this.#struck.now() + prng.range(1, 2 * this.#faults.nodeInputTicks + 2);
    this.#limits.set(member, { life, endTick, undo, isBarred: [] });
  }

  #epochStatus({ index, hasOldCopy }: SimMember): Input {
    const prng = this.#prng;
    const status = {
      isHeld: prng.chance(0.5),
      // Accepting an old copy may lose writes, as the manual says. Accepting a current copy must not.
      isAccepted: prng.chance(0.5) && !hasOldCopy,
      excludedMembers: prng.range(0, 1 << MEMBERS_MAX),
      awaitedStandbys: prng.range(0, 1 << MEMBERS_MAX),
    };
    this.#struck.counts.epochStatus += 1;
    this.#struck.say(`member ${index} gets the epoch status ${JSON.stringify(status)}`);
    return ({ inputs, state: { announcedEpoch, selfBit } }) => {
      inputs.setEpochStatus({ ...status, announcedEpoch, excludedMembers: status.excludedMembers & ~selfBit });
      return () => inputs.setEpochStatus({ announcedEpoch, isHeld: false });
    };
  }

  #leaderPolicy({ index }: SimMember): Input {
    const wanted = this.#prng.range(-1, this.#struck.members.length);
    const mayLead = this.#prng.chance(0.3);
    const distant = this.#prng.range(0, 1 << this.#struck.members.length);
    this.#struck.counts.leaderPolicy += 1;
    this.#struck.say(`member ${index} prefers member ${wanted}, and may ${mayLead ? '' : 'not '}lead`);
    return ({ inputs, state: { preferred } }) => {
      inputs.setLeaderPolicy(wanted, mayLead);
      inputs.setDistant(distant);
      return () => {
        inputs.setLeaderPolicy(preferred, true);
        inputs.setDistant(0);
      };
    };
  }

  /** Checks that a follower stays one while it may not lead (contracts N2 and N3), and ends the limit when it is due. */
  #continue(member: SimMember, { life, endTick, undo, isBarred }: Limit): void {
    for (const { driver } of life.groups) {
      const { role, isHeld, mayLead } = driver.replica.state;
      if (role === FOLLOWER) isBarred[driver.groupId] = isHeld || !mayLead;
      else if (isBarred[driver.groupId]) throw new Error(`member ${member.index} campaigns although it may not lead`);
    }
    if (this.#struck.now() < endTick) return;
    for (const takeBack of undo) takeBack();
    this.#limits.delete(member);
  }
}

/** Returns the replicas of the groups that have not stopped, and activates those groups as a control message does. */
function runningReplicas({ host, groups }: Life): Replica[] {
  return groups.flatMap(({ driver }) => host.group(driver.groupId)?.driver.replica ?? []);
}
