/**
 * A simulated client of one group. It uses the production lanes (request queues): one for the writes of its session,
 * and one for each read consistency. It writes and reads at random, and adds each completed operation to the history.
 * Faults can resend its requests, delay them, or route them to a member that is not the leader. An impatient
 * client gives up on slow commands, and drops them when a worker asks for a review, as coordinator/calls/proposals does.
 *
 *   single process   the lanes follow the leader, and the client survives the crash of any member
 *   nodes            the lanes stay with the client's node, which forwards them. The client dies with that node, which
 *                    leaves its requests with unknown outcomes. It restarts at any node, and may resume its session.
 */

import { fromWords } from '../../src/base/bits.ts';
import type { Prng } from '../../src/base/prng.ts';
import type { GroupId, MemberIndex } from '../../src/base/types.ts';
import { LaneClient } from '../../src/coordinator/calls/lane-client.ts';
import { createLane } from '../../src/rings/lane-writer.ts';
import { LANE_WRITES, REPLY_OK } from '../../src/rings/layout.ts';
import { createRing } from '../../src/rings/ring.ts';
import { GroupDoorbell } from '../../src/rings/wakeup-bitmap.ts';
import type { FaultCounts } from './fault-counts.ts';
import type { History } from './history.ts';
import { COMMAND_BYTES, LARGE_BYTES, POISON } from './sim-machine.ts';
import { type ReadingClient, SimReads } from './sim-reads.ts';
import { SimSession } from './sim-session.ts';

/** The size of a request queue, which holds two large commands. */
const LANE_BYTES = 1 << 14;
const IN_FLIGHT_MAX = 24;
const KEYS = 8;
export const CLIENTS_MAX = 64;
/** The number of lane ids reserved for each start of a client, for its writes and each kind of read. */
const LANES = 8;
/**
 * The chance per tick that a client writes or reads. Three clients make about 60 commands and 6 reads per virtual
 * second.
 */
const WRITE_CHANCE = 0.1;
const READ_CHANCE = 0.02;
/** The chance that a restarted client resumes its previous session. */
const RESUME_CHANCE = 0.5;
/** An impatient client waits up to this long for a command, which is about two elections. */
const PATIENCE_TICKS_MAX = 150;

/**
 * Completion rings of clients that have died, kept for reuse because clearing a ring is cheaper than allocating one.
 */
const idleRings: SharedArrayBuffer[] = [];

function takeRing(): SharedArrayBuffer {
  const ring = idleRings.pop();
  if (ring === undefined) return createRing(LANE_BYTES);
  new Int32Array(ring).fill(0);
  return ring;
}

interface Asked {
  key: number;
  value: number;
  at: number;
  /** The tick at which the caller gives up. */
  deadline: number;
}

export class SimClient implements ReadingClient {
  readonly group: GroupId;
  /** The member in whose process the client runs, or -1 if all members share one process. */
  home = -1;
  writes: LaneClient;
  reads: SimReads;
  /** The client's earlier sessions that it did not resume. */
  readonly ended: SimSession[] = [];
  session: SimSession;
  /** Is called with the value of each new command. */
  onWrite: (value: number) => void = () => {};
  readonly #id: number;
  readonly #members: number;
  readonly #doorbells: readonly GroupDoorbell[];
  #lives = 0;
  readonly #prng: Prng;
  readonly #readPrng: Prng;
  readonly #sessionPrng: Prng;
  readonly #sizePrng: Prng;
  readonly #patiencePrng: Prng;
  #isImpatient = false;
  /** The values of the commands that were dropped behind a fence. They must never be applied. */
  readonly dropped: number[] = [];
  /** The chance that a command is large. */
  largeChance = 0;
  writeChance = WRITE_CHANCE;
  readChance = READ_CHANCE;
  readonly history: History;
  readonly counts: FaultCounts;
  readonly now: () => number;
  #askedWrites: Asked[] = [];
  #nextValue: number;
  /** Until this tick the client keeps an injected route instead of following the leader. */
  #believesUntil = 0;
  /** Until this tick the client's new requests are held back. */
  #holdsUntil = 0;
  #held = 0;
  /** The number of acknowledged writes, across all restarts of the client. */
  acknowledgedEver = 0;
  /** True if a late resume request took over the client's session, so that the client must restart with a new one. */
  isLost = false;
  seenPlace = 0;
  violation = '';

  constructor(
    id: number,
    group: GroupId,
    members: readonly { block: SharedArrayBuffer }[],
    prng: Prng,
    history: History,
    counts: FaultCounts,
    now: () => number,
  ) {
    this.group = group;
    this.#id = id;
    this.#members = members.length;
    this.#doorbells = members.map(({ block }) => new GroupDoorbell(new Int32Array(block), group, { ring: () => true }));
    this.#prng = prng;
    this.#readPrng = prng.fork('reads');
    this.history = history;
    this.counts = counts;
    this.now = now;
    this.#sessionPrng = prng.fork('sessions');
    this.#sizePrng = prng.fork('sizes');
    this.#patiencePrng = prng.fork('patience');
    this.session = this.#newSession();
    this.writes = this.#makeLane(LANE_WRITES);
    this.reads = this.#makeReads();
    this.#nextValue = (id + 1) * 1_000_000;
  }

  /**
   * Returns a lane id that is unique to this start of the client, so that a new session is never confused with an
   * earlier one.
   */
  #laneId(kind: number): number {
    return (this.#lives * CLIENTS_MAX + this.#id) * LANES + kind;
  }

  #newSession(): SimSession {
    return new SimSession(this.#laneId(LANE_WRITES), this.history);
  }

  #makeLane(kind: number): LaneClient {
    const laneId = this.#laneId(kind);
    const nonce = kind === LANE_WRITES ? this.session.name : laneId;
    const rings = Array.from({ length: this.#members }, takeRing);
    return new LaneClient(
      laneId,
      this.group,
      createLane(LANE_BYTES, kind, nonce, laneId),
      rings,
      this.#doorbells,
      kind !== LANE_WRITES,
      LARGE_BYTES,
    );
  }

  /**
   * Creates the read lanes. They share the write lane's record of the newest position seen, which session reads depend
   * on.
   */
  #makeReads(): SimReads {
    this.seenPlace = 0;
    const reads = new SimReads((kind) => this.#makeLane(kind), this, this.#readPrng);
    for (const lane of reads.lanes) lane.seen = this.writes.seen;
    return reads;
  }

  get lanes(): LaneClient[] {
    return [this.writes, ...this.reads.lanes];
  }

  /** Restarts the client at member `home`. It loses all of its state, except that it may resume its session. */
  restart(home: MemberIndex): void {
    const respondedAt = Number.POSITIVE_INFINITY;
    const unanswered = this.#askedWrites.map(({ key, value, at }) => ({
      isRead: false,
      key,
      value,
      invokedAt: at,
      respondedAt,
    }));
    this.session.end(this.writes, unanswered, this.writes.writer.isFencing);
    for (const { rings } of this.lanes) idleRings.push(...(rings as SharedArrayBuffer[]));
    this.counts.clientRestart += 1;
    this.counts.unknownOutcome += this.#askedWrites.length;
    this.#askedWrites = [];
    this.#held = 0;
    this.#lives += 1;
    this.home = home;
    this.#nextSession();
    this.writes = this.#makeLane(LANE_WRITES);
    if (this.#isImpatient) this.writes.enableReviews();
    this.reads = this.#makeReads();
  }

  beImpatient(): void {
    this.#isImpatient = true;
    this.writes.enableReviews();
  }

  /** Resumes the previous session at random if that is possible, and otherwise starts a new one. */
  #nextSession(): void {
    if (this.session.canResume && !this.isLost && this.#sessionPrng.chance(RESUME_CHANCE)) {
      this.counts.resumedSession += 1;
      this.session.resume();
    } else {
      this.ended.push(this.session);
      this.session = this.#newSession();
    }
    this.isLost = false;
  }

  /** Routes the client's requests to `leader`, unless an injected route is still in force. */
  follow(leader: MemberIndex, serial: number): void {
    if (this.#believesUntil > this.now()) return;
    for (const lane of this.lanes)
      if (lane.routedTo !== leader || lane.routedSerial !== serial) lane.route(leader, serial);
  }

  /**
   * Until `untilTick`, routes the client's requests to a member that may not be the leader, or to no member if `serial`
   * is 0.
   */
  believe(member: MemberIndex, serial: number, untilTick: number): void {
    this.#believesUntil = untilTick;
    for (const lane of this.lanes) {
      if (serial > 0) lane.route(member, serial);
      else lane.unroute();
    }
  }

  /** Resends all unanswered requests to the same leader, and returns their number. */
  sendAgain(): number {
    const count = this.inFlight;
    for (const lane of this.lanes) if (lane.routedTo >= 0) lane.route(lane.routedTo, lane.routedSerial);
    return count;
  }

  /** Withdraws the commands that no worker has passed on yet. They must never be applied. */
  withdraw(): void {
    if (this.#held > 0) return;
    const before = this.writes.inFlight;
    this.writes.withdraw(() => {});
    const count = before - this.writes.inFlight;
    this.#askedWrites.length -= count;
    this.counts.withdrawnCommand += count;
  }

  /** Holds back new requests until `untilTick`, and then sends them all at once. */
  hold(untilTick: number): void {
    this.#holdsUntil = untilTick;
  }

  /** Polls for responses and, if `isAsking`, sometimes sends requests. Returns the number of responses. */
  turn(isAsking: boolean): number {
    if (isAsking && this.#prng.chance(this.writeChance)) this.write();
    if (isAsking && this.#prng.chance(this.readChance)) this.#read();
    if (this.#held > 0 && this.#holdsUntil <= this.now()) this.#release();
    const answers = this.writes.poll(this.#onWritten, 64) + this.reads.poll();
    this.violation ||= this.session.look(this.writes, this.now());
    if (this.writes.endStatus !== 0) this.#onRefused(this.writes.endStatus);
    return answers + (this.#isImpatient && this.#held === 0 ? this.#review() : 0);
  }

  /** Answers a request for a review, or ends a fence. Returns 1 if it did either. */
  #review(): number {
    const { writes } = this;
    if (writes.isFenced) this.#endFence();
    else if (!writes.isReviewDue) return 0;
    else if (this.#askedWrites.slice(writes.firstUndecided - writes.writer.oldestNumber).some(this.#isGone)) {
      this.counts.fence += 1;
      this.session.fence();
      writes.fence();
    } else writes.approve();
    return 1;
  }

  readonly #isGone = ({ deadline }: Asked): boolean => deadline <= this.now();

  /** Drops the commands behind the fence whose callers have given up, and submits the others again. */
  #endFence(): void {
    const { writes } = this;
    const commands: Uint8Array[] = [];
    writes.endFence((offset, length) => commands.push(writes.memory.slice(offset, offset + length)));
    for (const [i, asked] of this.#askedWrites.splice(this.#askedWrites.length - commands.length).entries()) {
      const at = this.#isGone(asked) ? -1 : writes.claim(commands[i].length);
      if (at < 0) {
        this.counts.droppedCommand += 1;
        this.dropped.push(asked.value);
      } else {
        this.counts.resubmittedCommand += 1;
        writes.memory.set(commands[i], at);
        this.#askedWrites.push(asked);
      }
    }
    writes.publish();
  }

  get inFlight(): number {
    return this.writes.inFlight + this.reads.inFlight;
  }

  write(): void {
    for (let n = this.#prng.range(1, 4); n > 0 && this.writes.inFlight < IN_FLIGHT_MAX; n--) {
      const at = this.writes.claim(this.#drawBytes());
      if (at < 0) return;
      const key = this.#prng.range(0, KEYS);
      this.writes.words[at >> 2] = key;
      this.writes.words[(at >> 2) + 1] = this.#nextValue;
      this.writes.words[(at >> 2) + 2] = this.session.name;
      const deadline = this.now() + this.#patiencePrng.range(0, PATIENCE_TICKS_MAX);
      this.#askedWrites.push({ key, value: this.#nextValue, at: this.now(), deadline });
      this.onWrite(this.#nextValue);
      this.#nextValue += 1;
      this.#send(this.writes);
    }
  }

  #drawBytes(): number {
    if (!this.#sizePrng.chance(this.largeChance)) return COMMAND_BYTES;
    this.counts.largeCommand += 1;
    return 4 * this.#sizePrng.range(LARGE_BYTES / 16, LARGE_BYTES / 4);
  }

  /**
   * Sends a command on which every machine throws until the run is healed. Returns false if the request queue is full.
   */
  poison(): boolean {
    const at = this.writes.claim(COMMAND_BYTES);
    if (at < 0) return false;
    this.writes.words[at >> 2] = POISON;
    this.writes.words[(at >> 2) + 1] = 0;
    this.writes.words[(at >> 2) + 2] = this.session.name;
    this.#askedWrites.push({ key: POISON, value: 0, at: this.now(), deadline: Number.POSITIVE_INFINITY });
    this.#send(this.writes);
    return true;
  }

  #read(): void {
    const lane = this.reads.ask(this.#prng.range(0, KEYS));
    if (lane !== undefined) this.#send(lane);
  }

  #send(lane: LaneClient): void {
    if (this.#holdsUntil <= this.now()) lane.publish();
    else this.#held += 1;
  }

  /** Publishes all requests that were held back. */
  #release(): void {
    this.counts.heldRequest += this.#held;
    this.#held = 0;
    for (const lane of this.lanes) lane.publish();
  }

  readonly #onWritten = (_number: number, status: number, bytes: Uint8Array, offset: number): void => {
    // The commands in flight of a lost session have an unknown outcome, so they stay in the list of unanswered writes.
    if (status !== REPLY_OK) {
      this.#onRefused(status);
      return;
    }
    const asked = this.#askedWrites.shift() as Asked;
    this.session.acknowledged += 1;
    this.acknowledgedEver += 1;
    const words = new Int32Array(bytes.buffer, bytes.byteOffset);
    const place = fromWords(words[offset >> 2], words[(offset >> 2) + 1]);
    if (place > this.seenPlace) this.seenPlace = place;
    // The reply contains the key's previous value, which is recorded as a read at the preceding position.
    if (this.home >= 0) this.#remember(asked, true, words[(offset >> 2) + 2], place - 1);
    this.#remember(asked, false, asked.value, place);
  };

  #onRefused(status: number): void {
    if (this.session.mayBeLost(status)) this.isLost = true;
    else this.violation ||= `session ${this.session.name} was refused with status ${status}`;
  }

  #remember(asked: Asked, isRead: boolean, value: number, place: number): void {
    this.history.add({ isRead, key: asked.key, value, invokedAt: asked.at, respondedAt: this.now(), place });
  }
}
