/**
 * The reads of a simulated client. Each consistency level has its own lane (request queue) and its own check:
 *
 *   linearizable, lease   linearizable together with the writes
 *   session               not older than any earlier response to this client, and correct at its log position
 *   stale                 correct at its log position
 */
import { fromWords } from '../../src/base/bits.ts';
import type { Prng } from '../../src/base/prng.ts';
import type { LaneClient } from '../../src/coordinator/calls/lane-client.ts';
import {
  LANE_READS,
  LANE_READS_LEASE,
  LANE_READS_SESSION,
  LANE_READS_STALE,
  REPLY_NO_SPACE,
  REPLY_OK,
} from '../../src/rings/layout.ts';
import type { FaultCounts } from './fault-counts.ts';
import type { History } from './history.ts';
import { QUERY_BYTES } from './sim-machine.ts';

const IN_FLIGHT_MAX = 24;
const KINDS = [LANE_READS, LANE_READS_LEASE, LANE_READS_SESSION, LANE_READS_STALE];

interface Asked {
  key: number;
  at: number;
  /** The highest position in the command order that the client had seen when it sent the read. */
  floor: number;
}

/** The part of a simulated client that its reads need. */
export interface ReadingClient {
  readonly history: History;
  readonly counts: FaultCounts;
  /** The highest position in the group's command order that the client has seen since it last started. */
  seenPlace: number;
  violation: string;
  now(): number;
}

class ReadLane {
  readonly kind: number;
  readonly lane: LaneClient;
  readonly #client: ReadingClient;
  readonly #asked: Asked[] = [];

  constructor(kind: number, lane: LaneClient, client: ReadingClient) {
    this.kind = kind;
    this.lane = lane;
    this.#client = client;
  }

  /** Queues a read of `key` without publishing it. Returns false if the queue is full. */
  ask(key: number): boolean {
    if (this.lane.inFlight >= IN_FLIGHT_MAX) return false;
    const at = this.lane.claim(QUERY_BYTES);
    if (at < 0) return false;
    this.lane.words[at >> 2] = key;
    this.#asked.push({ key, at: this.#client.now(), floor: this.#client.seenPlace });
    return true;
  }

  poll(): number {
    return this.lane.poll(this.#onRead, 64);
  }

  readonly #onRead = (_number: number, status: number, bytes: Uint8Array, offset: number): void => {
    const client = this.#client;
    const asked = this.#asked.shift() as Asked;
    // A full disk rejected the read, so there is no result to check. Other checks ensure that service resumes once
    // there is space.
    if (status === REPLY_NO_SPACE) return;
    if (status !== REPLY_OK) {
      client.violation ||= `a read was answered with status ${status}`;
      return;
    }
    const words = new Int32Array(bytes.buffer, bytes.byteOffset);
    const place = fromWords(words[offset >> 2], words[(offset >> 2) + 1]);
    const value = words[(offset >> 2) + 2];
    const read = { isRead: true, key: asked.key, value, invokedAt: asked.at, respondedAt: client.now(), place };
    if (this.kind === LANE_READS_LEASE) client.counts.leaseRead += 1;
    if (this.kind === LANE_READS_SESSION) client.counts.sessionRead += 1;
    if (this.kind === LANE_READS_STALE) client.counts.staleRead += 1;
    if (this.kind === LANE_READS_SESSION && place < asked.floor)
      client.violation ||= `a session read went back to place ${place}, its client had seen ${asked.floor}`;
    if (this.kind === LANE_READS || this.kind === LANE_READS_LEASE) client.history.add(read);
    else client.history.addWeak(read);
    if (place > client.seenPlace) client.seenPlace = place;
  };
}

export class SimReads {
  readonly #lanes: readonly ReadLane[];
  readonly #prng: Prng;

  constructor(makeLane: (kind: number) => LaneClient, client: ReadingClient, prng: Prng) {
    this.#lanes = KINDS.map((kind) => new ReadLane(kind, makeLane(kind), client));
    this.#prng = prng;
  }

  get lanes(): LaneClient[] {
    return this.#lanes.map(({ lane }) => lane);
  }

  get inFlight(): number {
    return this.#lanes.reduce((sum, { lane }) => sum + lane.inFlight, 0);
  }

  /**
   * Queues a read with a random consistency, most often linearizable. Returns the lane to publish, or undefined if it
   * is full.
   */
  ask(key: number): LaneClient | undefined {
    const reads = this.#lanes[Math.max(0, this.#prng.range(0, KINDS.length + 1) - 1)] as ReadLane;
    return reads.ask(key) ? reads.lane : undefined;
  }

  poll(): number {
    return this.#lanes.reduce((sum, reads) => sum + reads.poll(), 0);
  }
}
