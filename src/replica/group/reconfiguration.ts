/**
 * A group's pending reconfiguration. The next member set waits here until the leader may end the epoch with it.
 *
 *   application thread ─▶ want ─┬─ leader: the new voters have caught up and a majority is alive ─▶ stop-sign
 *   CHANGE from a peer ─────────┘└ follower: send CHANGE to the leader repeatedly, if `isAsking`
 *
 * A request is for one epoch and expires unless it is repeated, so an abandoned request cannot take effect much later
 * (M23).
 */

import { crc32c } from '../../base/crc32c.ts';
import { ACCEPTOR_WINDOW_SLOTS, QUIESCE_TICKS } from '../../base/limits.ts';
import type { Tick } from '../../base/types.ts';
import { decodeMembers, encodeMembers, type MemberSet } from '../../paxos/member-set.ts';
import { CHANGE, M_EPOCH, M_FROM, M_KIND, M_VALUE_CRC, M_VALUE_LENGTH, MESSAGE_FIELDS } from '../../paxos/message.ts';
import { majority } from '../../paxos/quorum.ts';
import { encodeFrame, FRAME_HEADER_BYTES } from '../../transport/frame.ts';
import type { Transport } from '../../transport/transport.ts';
import type { GroupDriver } from './driver.ts';

/**
 * A request for a membership change is dropped unless it is repeated within this many ticks. It must expire before the
 * idle group quiesces, because ticks then slow down.
 */
const REQUEST_TTL_TICKS = QUIESCE_TICKS / 2;
/** A follower resends a requested membership change to the leader at this interval, in ticks. */
const ASK_TICKS = 5;

export class ReconfigurationRequest {
  readonly #driver: GroupDriver;
  readonly #transport: Transport;
  #wanted: MemberSet | undefined;
  #value: Uint8Array = new Uint8Array(0);
  #untilTick: Tick = 0;
  /** True if this replica, as a follower, must forward the requested membership change to the leader. */
  #isAsking = false;
  #askTick: Tick = -ASK_TICKS;

  constructor(driver: GroupDriver, transport: Transport) {
    this.#driver = driver;
    this.#transport = transport;
    driver.onChange = (message, bytes, offset) => this.#onChange(message, bytes, offset);
  }

  /**
   * Requests a new epoch with the members in `set`. If `isAsking` is true and another replica leads, the request is
   * forwarded to that leader.
   */
  want(set: MemberSet, isAsking: boolean): void {
    this.#driver.replica.quiescence.recordActivity();
    this.#wanted = set;
    this.#value = encodeMembers(set);
    this.#isAsking = isAsking;
    this.#untilTick = this.#driver.replica.state.tick + REQUEST_TTL_TICKS;
  }

  get isWaiting(): boolean {
    return this.#wanted !== undefined;
  }

  #onChange(message: Float64Array, bytes: Uint8Array, offset: number): void {
    const length = message[M_VALUE_LENGTH];
    if (!this.#driver.replica.isLeader || crc32c(bytes, offset, length, 0) !== message[M_VALUE_CRC]) return;
    const set = decodeMembers(bytes.slice(offset, offset + length));
    // Accept only a membership change for the next epoch, so that an outdated request from a lagging node cannot
    // replace the pending request.
    if (set.epoch === this.#driver.replica.state.configuration.epoch + 1) this.want(set, false);
  }

  /**
   * Advances the pending membership change: the leader proposes it when it is safe to, and a follower may forward it to
   * the leader. Returns the amount of work done.
   */
  work(): number {
    const set = this.#wanted;
    if (set === undefined) return 0;
    const { isLeader, state } = this.#driver.replica;
    if (state.tick > this.#untilTick || state.configuration.epoch >= set.epoch) {
      this.#wanted = undefined;
      return 0;
    }
    if (state.configuration.epoch !== set.epoch - 1) return 0;
    if (!isLeader) return this.#isAsking ? this.#request() : 0;
    return this.#isDue(set) && this.#driver.border.propose(this.#value) ? 1 : 0;
  }

  /**
   * True if the leader may propose the membership change: a majority of the next epoch's voters is alive, and no new
   * voter lags far behind. Group 0 decides a membership change for the whole cluster, so it waits for every new voter
   * (rule M18). The other groups must follow that decision, so they do not wait for a new voter that has died since.
   */
  #isDue({ members }: MemberSet): boolean {
    const { state, catchUp, epochs } = this.#driver.replica;
    const { quorums } = state.configuration;
    const voters = members.filter(({ isVoter }) => isVoter);
    const isNear = (memberIndex: number): boolean =>
      ((quorums.voters >>> memberIndex) & 1) === 1 ||
      (epochs.isFit(memberIndex) && catchUp.commitOf(memberIndex) + ACCEPTOR_WINDOW_SLOTS / 2 >= state.commitWatermark);
    const near = voters.filter(({ place }) => isNear(place));
    const ready = near.filter(({ place }) => epochs.isFit(place));
    const isFollowing = this.#driver.groupId > 0;
    const awaited = voters.filter(({ place }) => !isFollowing || !epochs.isGone(place));
    return ready.length >= majority(voters.length) && awaited.every(({ place }) => isNear(place));
  }

  #request(): number {
    const { state } = this.#driver.replica;
    const leader = state.nextHopToLeader;
    if (leader < 0 || state.tick - this.#askTick < ASK_TICKS) return 0;
    this.#askTick = state.tick;
    const value = this.#value;
    const at = this.#transport.claim(leader, FRAME_HEADER_BYTES + value.length, true);
    if (at < 0) return 0;
    const message = new Float64Array(MESSAGE_FIELDS);
    message[M_KIND] = CHANGE;
    message[M_FROM] = state.configuration.self;
    message[M_EPOCH] = state.configuration.epoch;
    message[M_VALUE_LENGTH] = value.length;
    message[M_VALUE_CRC] = crc32c(value, 0, value.length, 0);
    encodeFrame(this.#transport.outWords, at >> 2, this.#driver.groupId, message);
    this.#transport.outBytes.set(value, at + FRAME_HEADER_BYTES);
    this.#transport.publish();
    return 1;
  }
}
