/**
 * Command forwarding for one group of a node, in both roles.
 *
 *   leader     forwarded runs ─▶ sources of the next batch
 *              commit watermark ─▶ heartbeat, if no ACCEPT carries it
 *   follower   local lanes ─▶ Forwarder ─▶ the leader, or a relay if the leader is unreachable
 *   relay      another member's runs ─▶ the leader, at most one hop
 * @hot
 */
import type { MemberIndex, Slot } from '../../base/types.ts';
import { FORWARD_PASSED, M_FROM, M_VALUE_CRC, M_VALUE_LENGTH } from '../../paxos/message.ts';
import type { GroupDriver } from '../group/driver.ts';
import { ForwardQueue } from './forward-queue.ts';
import { Forwarder, type ForwarderOptions } from './forwarder.ts';
import type { LaneServer } from './lane-server.ts';

/** Indices into `#served`. */
const BALLOT = 0;
const ANNOUNCED = 1;

export interface ForwardDeskOptions extends ForwarderOptions {
  driver: GroupDriver;
  memberCount: number;
  /** Identifies this run of the worker in the routes of its lanes. */
  serial: number;
  /** The capacity for one member's forwarded commands. The default is FORWARD_QUEUE_BYTES. */
  queueBytes?: number;
}

export class Forwarding {
  readonly serial: number;
  readonly forwarder: Forwarder;
  /** The queues of forwarded runs, by member. */
  readonly sources: ForwardQueue[];
  /** Called with the queue of a member that joined later. */
  onSource: (runs: ForwardQueue) => void = () => {};
  readonly #makeRuns: () => ForwardQueue;
  /** Counts the runs that were dropped: this replica does not lead, its queue is full, or they were damaged. */
  refused = 0;
  readonly #driver: GroupDriver;
  /** The promised ballot when the lanes were last rewound, and the commit watermark last announced to followers. */
  readonly #served = new Float64Array(2);
  #leader: MemberIndex = -1;
  #wasLeader = false;
  /** True if runs were accepted since the last announcement, so that followers' clients wait for the watermark. */
  #isAwaited = false;

  constructor(options: ForwardDeskOptions) {
    this.serial = options.serial;
    this.#driver = options.driver;
    this.forwarder = new Forwarder(options);
    this.#makeRuns = () => new ForwardQueue(options.bulk, options.queueBytes);
    this.sources = Array.from({ length: options.memberCount }, this.#makeRuns);
    options.driver.onForward = (message, bytes, offset) => this.#onForward(message, bytes, offset);
  }

  #onForward(message: Float64Array, bytes: Uint8Array, offset: number): void {
    const runs = this.#runsOf(message[M_FROM] as MemberIndex);
    const isTaken =
      this.#driver.replica.isLeader && runs.push(bytes, offset, message[M_VALUE_LENGTH], message[M_VALUE_CRC]);
    if (isTaken) this.#isAwaited = true;
    else if (!this.#passOn(message, bytes, offset)) this.refused += 1;
  }

  #runsOf(member: MemberIndex): ForwardQueue {
    while (this.sources.length <= member) {
      const runs = this.#makeRuns();
      this.sources.push(runs);
      this.onSource(runs);
    }
    return this.sources[member] as ForwardQueue;
  }

  /** Relays a run whose sender cannot reach the leader. A run is relayed only once, so that it cannot circulate. */
  #passOn(message: Float64Array, bytes: Uint8Array, offset: number): boolean {
    const { state, isLeader } = this.#driver.replica;
    const leader = state.leaderHint;
    if (isLeader || leader < 0 || state.relay >= 0 || leader === message[M_FROM]) return false;
    return message[FORWARD_PASSED] === 0 && this.forwarder.passOn(message, bytes, offset, leader);
  }

  /** Runs once per iteration, before anything is proposed or forwarded. After a leader change it rewinds the lanes. */
  attend(taps: readonly LaneServer[]): void {
    const { state, isLeader } = this.#driver.replica;
    const leader = isLeader ? -1 : state.wayToLeader;
    if (isLeader === this.#wasLeader && leader === this.#leader && state.promisedBallot === this.#served[BALLOT])
      return;
    if (isLeader) for (let i = 0; i < this.sources.length; i++) (this.sources[i] as ForwardQueue).clear();
    this.#wasLeader = isLeader;
    this.#leader = leader;
    this.#served[BALLOT] = state.promisedBallot;
    this.forwarder.rewind(taps);
  }

  /** Forwards as a follower. Returns the number of frames sent. */
  follow(taps: readonly LaneServer[]): number {
    if (this.#leader < 0) return 0;
    return this.forwarder.forward(taps, this.#leader);
  }

  /**
   * Runs at the leader after it proposed `proposed` batches. A follower can answer its clients only once it learns that
   * their commands are chosen. An ACCEPT carries the watermark; if none was sent, this sends a heartbeat.
   */
  announce(proposed: number): void {
    const commit: Slot = this.#driver.replica.commitWatermark;
    if (commit === this.#served[ANNOUNCED]) return;
    this.#served[ANNOUNCED] = commit;
    if (proposed > 0 || !this.#isAwaited) return;
    this.#isAwaited = this.#driver.replica.state.window.nextSlot > commit;
    this.#driver.beginReadRound();
  }
}
