/**
 * The half of a node that follows: passes the commands of its own clients on to the leader of their group. The replies come from the
 * local replica, when it applies the slot that the leader put them in; exactly once by session and number, however often they are sent.
 *
 *   lane ─▶ run of records ─▶ FORWARD ─▶ leader's queue ─▶ batch ─▶ chosen ─▶ applied here ─▶ LaneServer completes
 *
 * What was sent and is not applied in time, or went to a leader that is none any more, is sent again from the oldest on. How long that is depends on
 * the way: a command needs four times the distance between the two, and is measured where its lane was idle before.
 * @hot
 */

import {
  FORWARD_RETRY_MS,
  FORWARD_RETRY_MS_MAX,
  FORWARD_RUN_BYTES,
  FORWARD_WINDOW_BYTES,
  LANES_PER_GROUP_MAX,
} from '../../base/limits.ts';
import { RetryTimeout } from '../../base/retry-timeout.ts';
import type { Epoch, GroupId, MemberIndex } from '../../base/types.ts';
import {
  FORWARD,
  FORWARD_PASSED,
  M_EPOCH,
  M_FROM,
  M_KIND,
  M_VALUE_CRC,
  M_VALUE_LENGTH,
  MESSAGE_FIELDS,
} from '../../paxos/message.ts';
import type { BulkCopy } from '../../platform/memory/bulk-copy.ts';
import { encodeFrame, FRAME_HEADER_BYTES } from '../../transport/frame.ts';
import type { Transport } from '../../transport/transport.ts';
import type { LaneServer } from './lane-server.ts';

export interface ForwarderOptions {
  groupId: GroupId;
  self: MemberIndex;
  epoch: Epoch;
  transport: Transport;
  bulk: BulkCopy;
  /** Monotonic milliseconds, written by the agent once per cycle. */
  clockMs: Float64Array;
}

export class Forwarder {
  readonly #groupId: GroupId;
  readonly #transport: Transport;
  readonly #bulk: BulkCopy;
  readonly #clockMs: Float64Array;
  readonly #message = new Float64Array(MESSAGE_FIELDS);
  /** Per lane of the group, in the order of `taps`: lowest number not completed when it was looked at last, and when that moved. */
  readonly #next = new Float64Array(LANES_PER_GROUP_MAX);
  readonly #movedMs = new Float64Array(LANES_PER_GROUP_MAX);
  /** When a lane that was idle sent something; -1 once that is completed. */
  readonly #firstMs = new Float64Array(LANES_PER_GROUP_MAX).fill(-1);
  readonly #wait = new RetryTimeout(FORWARD_RETRY_MS, FORWARD_RETRY_MS_MAX);
  /** Frames sent, and times that a lane was sent again. */
  sent = 0;
  rewinds = 0;

  constructor(options: ForwarderOptions) {
    this.#groupId = options.groupId;
    this.#transport = options.transport;
    this.#bulk = options.bulk;
    this.#clockMs = options.clockMs;
    this.#message[M_KIND] = FORWARD;
    this.#message[M_FROM] = options.self;
    this.#message[M_EPOCH] = options.epoch;
  }

  /** Somebody else leads, or this replica does: what is under way may be lost. */
  rewind(taps: readonly LaneServer[]): void {
    this.#wait.begin();
    for (let i = 0; i < taps.length; i++) this.#rewindLane(taps[i] as LaneServer, i);
  }

  /** Sends what waits in the active lanes to `leader`, as far as there is room; returns frames sent. */
  forward(taps: readonly LaneServer[], leader: MemberIndex): number {
    let sent = 0;
    for (let i = 0; i < taps.length; i++) {
      const tap = taps[i] as LaneServer;
      if (!tap.isActive) continue;
      this.#watch(tap, i);
      while (tap.reader.outstanding < FORWARD_WINDOW_BYTES && this.#sendRun(tap, leader)) sent += 1;
    }
    this.sent += sent;
    return sent;
  }

  /** A lane whose oldest command was not completed for long is sent again. */
  #watch(tap: LaneServer, i: number): void {
    const now = this.#clockMs[0];
    const isIdle = tap.reader.outstanding === 0;
    if (isIdle || this.#next[i] !== tap.nextNumber) {
      if (this.#firstMs[i] >= 0 && this.#next[i] !== tap.nextNumber) this.#wait.answered(now - this.#firstMs[i]);
      this.#firstMs[i] = isIdle ? now : -1;
      this.#next[i] = tap.nextNumber;
      this.#movedMs[i] = now;
    } else if (now - this.#movedMs[i] >= this.#wait.time) {
      this.#wait.lost();
      this.#rewindLane(tap, i);
    }
  }

  #rewindLane(tap: LaneServer, i: number): void {
    this.#movedMs[i] = this.#clockMs[0];
    if (tap.reader.outstanding === 0) return;
    tap.reader.rewind();
    this.rewinds += 1;
  }

  /** A run that another member sent here goes on to the leader as it is, and says so; false where there is no room. */
  passOn(run: Float64Array, bytes: Uint8Array, start: number, leader: MemberIndex): boolean {
    const transport = this.#transport;
    const message = this.#message;
    const size = run[M_VALUE_LENGTH];
    const offset = transport.claim(leader, FRAME_HEADER_BYTES + size, true);
    if (offset < 0) return false;
    this.#bulk.copy(bytes, start, transport.outBytes, offset + FRAME_HEADER_BYTES, size);
    message[M_VALUE_LENGTH] = size;
    message[M_VALUE_CRC] = run[M_VALUE_CRC];
    message[FORWARD_PASSED] = 1;
    encodeFrame(transport.outWords, offset >> 2, this.#groupId, message);
    message[FORWARD_PASSED] = 0;
    transport.publish();
    return true;
  }

  #sendRun(tap: LaneServer, leader: MemberIndex): boolean {
    const { reader } = tap;
    const transport = this.#transport;
    if (!reader.take(FORWARD_RUN_BYTES)) return false;
    const offset = transport.claim(leader, FRAME_HEADER_BYTES + reader.runSize, true);
    if (offset < 0) return false;
    const message = this.#message;
    const at = offset + FRAME_HEADER_BYTES;
    this.#bulk.copy(reader.bytes, reader.runOffset, transport.outBytes, at, reader.runSize);
    message[M_VALUE_LENGTH] = reader.runSize;
    message[M_VALUE_CRC] = this.#bulk.crc32c(transport.outBytes, at, reader.runSize);
    if (!reader.confirm()) {
      transport.abandon();
      return false;
    }
    encodeFrame(transport.outWords, offset >> 2, this.#groupId, message);
    transport.publish();
    return true;
  }
}
