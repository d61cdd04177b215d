/**
 * Publishes a group's leader lease or read grant in the shared memory of each client lane that makes lease reads (rule
 * W5 in rings/lane-lease). It is updated after every step of the Paxos core, before the step's messages are
 * sent. Otherwise a follower could learn of a commit and acknowledge it, or win an election, while this node's threads
 * still read with the old lease expiry and read index.
 * @hot
 */
import { clearLease, LEASE_END, LEASE_INDEX, publishLease, takeLeaseUse } from '../../rings/lane-lease.ts';
import type { GroupDriver } from '../group/driver.ts';

export class LeasePublisher {
  readonly #driver: GroupDriver;
  readonly #lanes: Int32Array[] = [];
  readonly #lease = new Float64Array(2);

  constructor(driver: GroupDriver) {
    this.#driver = driver;
    driver.beforeActions = () => this.#publish();
    driver.takeLeaseUse = () => this.#takeUse();
  }

  /**
   * Starts publishing the leader lease in `lane`, the shared memory of one client. Any lease already there is cleared
   * first, because a worker that died may have left it.
   */
  add(lane: Int32Array): void {
    clearLease(lane);
    this.#lanes.push(lane);
  }

  /**
   * Stops publishing the leader lease in `lane`, the shared memory of one client, and clears the lease there. Does
   * nothing if the lane was not added.
   */
  remove(lane: Int32Array): void {
    const at = this.#lanes.indexOf(lane);
    if (at < 0) return;
    clearLease(lane);
    this.#lanes.splice(at, 1);
  }

  get isEmpty(): boolean {
    return this.#lanes.length === 0;
  }

  #takeUse(): boolean {
    let isUsed = false;
    for (let i = 0; i < this.#lanes.length; i++) if (takeLeaseUse(this.#lanes[i] as Int32Array)) isUsed = true;
    return isUsed;
  }

  #publish(): void {
    const { divergence, replica } = this.#driver;
    if (replica.isLeader) replica.writeLeaseEnd(this.#lease, LEASE_END);
    else this.#lease[LEASE_END] = divergence.isInDoubt ? 0 : replica.grant.endMs;
    this.#lease[LEASE_INDEX] = replica.isLeader ? replica.readIndex : replica.grant.floor;
    for (let i = 0; i < this.#lanes.length; i++) publishLease(this.#lanes[i] as Int32Array, this.#lease);
  }
}
