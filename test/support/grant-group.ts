/** A group of cores with read grants. */
import { READ_BY_LEASE } from '../../src/paxos/read-index.ts';
import type { LeaseTerms } from '../../src/paxos/replica-state.ts';
import { LEASE, TIMING } from './core.ts';
import { CoreGroup, type Filter } from './core-group.ts';

export const GRANTS: LeaseTerms = { ...LEASE, readGrants: true };
/** A lease lasts for half an election timeout, as by default. */
export const TICK_MS = 5;

export class GrantGroup extends CoreGroup {
  constructor(members = 3, terms = GRANTS, timing = TIMING) {
    super(members, terms, timing);
  }

  /** The mask of the holders that member 0 counts. */
  get holders(): number {
    return this.replicas[0].state.holders;
  }

  holds(member: number): boolean {
    return this.clocks[member] < this.replicas[member].grant.endMs;
  }

  /** Sends the request of a lease get. */
  ask(member: number): void {
    this.act(member, (replica) => {
      replica.grant.setUsed(true);
      replica.requestReadIndex(READ_BY_LEASE);
    });
  }

  grantTo(...members: number[]): this {
    for (const member of members) this.ask(member);
    this.settle();
    return this;
  }

  pass(ms: number): void {
    for (let m = 0; m < this.clocks.length; m++) this.clocks[m] += ms;
  }

  /** Runs all members for this long, while `readers` keep reading. Messages that `filter` rejects are lost. */
  run(ms: number, readers: readonly number[] = [], filter?: Filter): void {
    for (let passed = 0; passed < ms; passed += TICK_MS) {
      this.pass(TICK_MS);
      for (const member of readers) this.act(member, (replica) => replica.grant.setUsed(true));
      for (const member of this.replicas.keys()) this.tick(member);
      this.settle(filter);
      this.take();
    }
  }

  /** Proposes a value, and returns how long the leader takes to commit it, up to ten leases. */
  timeWrite(readers: readonly number[], filter?: Filter): number {
    const slot = this.propose();
    this.settle(filter);
    let ms = 0;
    for (; this.replicas[0].commitWatermark <= slot && ms < 10 * GRANTS.leaseMs; ms += TICK_MS)
      this.run(TICK_MS, readers, filter);
    return ms;
  }
}
