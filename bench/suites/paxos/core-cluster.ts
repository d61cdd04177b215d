/**
 * Three Paxos cores in one thread, with message queues and a disk that is durable at once. It measures the core alone.
 *
 *   propose ─▶ replica ─▶ outbox ─▶ PERSIST: counted
 *                ▲                  SEND: held until its sequence is persisted, then queued for its receiver
 *                └────── step ◀── queue of Float64 messages ◀────────────────────────────────┘
 * @hot
 */
import { assert } from '../../../src/base/assert.ts';
import {
  ELECTION_JITTER_TICKS,
  ELECTION_TIMEOUT_TICKS,
  HEARTBEAT_TICKS,
  RETRY_TICKS,
} from '../../../src/base/limits.ts';
import { Prng } from '../../../src/base/prng.ts';
import { Configuration } from '../../../src/paxos/configuration.ts';
import { M_SEQUENCE, M_TO, MESSAGE_FIELDS } from '../../../src/paxos/message.ts';
import { A_OP, ACTION_FIELDS, type Outbox, SEND } from '../../../src/paxos/outbox.ts';
import { Replica } from '../../../src/paxos/replica.ts';

/**
 * The index mask for each member's circular queues of incoming messages and unsent messages. Their capacity is the mask
 * plus one, a power of two.
 */
const QUEUE_MASK = 4095;
const START_TICKS_MAX = 1000;

/**
 * A circular queue of one member's incoming messages. Each is stored as the numeric fields that paxos/message.ts
 * defines.
 */
class MessageQueue {
  readonly words = new Float64Array((QUEUE_MASK + 1) * MESSAGE_FIELDS);
  head = 0;
  tail = 0;
}

/**
 * A circular queue of one member's outgoing messages that may not be sent until its earlier log records are persisted.
 */
class HeldActions {
  readonly words = new Float64Array((QUEUE_MASK + 1) * ACTION_FIELDS);
  head = 0;
  tail = 0;
}

export class CoreCluster {
  readonly replicas: readonly Replica[];
  /** The number of messages delivered so far, as a wrapping 32-bit integer. */
  messages = 0;
  readonly #members: number;
  readonly #queues: readonly MessageQueue[];
  readonly #held: readonly HeldActions[];
  readonly #message = new Float64Array(MESSAGE_FIELDS);

  constructor(members: number, seed: number, windowSlotsMax: number) {
    const ids = Array.from({ length: members }, (_, index) => index + 1);
    const prng = new Prng(seed);
    this.#members = members;
    this.replicas = ids.map(
      (id, index) =>
        new Replica({
          configuration: new Configuration(1, ids, index),
          timing: {
            heartbeatTicks: HEARTBEAT_TICKS,
            electionTimeoutTicks: ELECTION_TIMEOUT_TICKS,
            electionJitterTicks: ELECTION_JITTER_TICKS,
            retryTicks: RETRY_TICKS,
            windowSlotsMax,
            quiesceTicks: 0,
          },
          prng: prng.fork(`member-${id}`),
          preferred: index === 0 ? 0 : -1,
          sameValue: () => true,
        }),
    );
    this.#queues = ids.map(() => new MessageQueue());
    this.#held = ids.map(() => new HeldActions());
  }

  /** Advances the simulated clock until member 0 has been elected leader. */
  elect(): void {
    for (let tick = 0; tick < START_TICKS_MAX; tick++) {
      this.tick();
      this.settle();
      if (this.replicas[0].canPropose) return;
    }
    assert(false, 'the preferred member must become the leader of a healthy group');
  }

  tick(): void {
    for (let member = 0; member < this.#members; member++) {
      this.replicas[member].tick();
      this.#drain(member);
    }
  }

  /**
   * Proposes up to `slots` values of `valueBytes` each at the leader, stopping early at its limit of slots in flight.
   * Returns the number proposed.
   */
  propose(slots: number, valueBytes: number): number {
    const leader = this.replicas[0];
    let proposed = 0;
    while (proposed < slots && leader.canPropose) {
      leader.propose(valueBytes, proposed);
      this.#drain(0);
      proposed++;
    }
    return proposed;
  }

  /** Persists all records and delivers all messages, until none are left. */
  settle(): void {
    let moved = true;
    while (moved) {
      moved = false;
      for (let member = 0; member < this.#members; member++) {
        if (this.#persist(member)) moved = true;
        if (this.#deliver(member)) moved = true;
      }
    }
  }

  #persist(member: number): boolean {
    const { state } = this.replicas[member];
    if (state.persistedSequence === state.lastSequence) return false;
    this.replicas[member].persisted(state.lastSequence);
    this.#drain(member);
    this.#release(member);
    return true;
  }

  #deliver(member: number): boolean {
    const queue = this.#queues[member];
    if (queue.head === queue.tail) return false;
    const message = this.#message;
    while (queue.head !== queue.tail) {
      const at = (queue.head & QUEUE_MASK) * MESSAGE_FIELDS;
      for (let field = 0; field < MESSAGE_FIELDS; field++) message[field] = queue.words[at + field];
      queue.head = (queue.head + 1) | 0;
      this.messages = (this.messages + 1) | 0;
      this.replicas[member].step(message);
      this.#drain(member);
    }
    return true;
  }

  /**
   * Processes the actions that a member's Paxos core has queued. Messages are sent, or held until the log records that
   * they depend on are persisted. This benchmark ignores all other actions.
   */
  #drain(member: number): void {
    const { outbox, state } = this.replicas[member];
    const words = outbox.words;
    for (let index = 0; index < outbox.count; index++) {
      const at = outbox.at(index);
      if (words[at + A_OP] !== SEND) continue;
      if (words[at + M_SEQUENCE] <= state.persistedSequence) this.#send(member, words, at);
      else this.#hold(member, outbox, at);
    }
    outbox.clear();
  }

  #hold(member: number, outbox: Outbox, at: number): void {
    const held = this.#held[member];
    assert(((held.tail - held.head) | 0) <= QUEUE_MASK, 'the held sends must fit in their queue');
    const to = (held.tail & QUEUE_MASK) * ACTION_FIELDS;
    for (let field = 0; field < ACTION_FIELDS; field++) held.words[to + field] = outbox.words[at + field];
    held.tail = (held.tail + 1) | 0;
  }

  #release(member: number): void {
    const held = this.#held[member];
    const { state } = this.replicas[member];
    while (held.head !== held.tail) {
      const at = (held.head & QUEUE_MASK) * ACTION_FIELDS;
      if (held.words[at + M_SEQUENCE] > state.persistedSequence) return;
      this.#send(member, held.words, at);
      held.head = (held.head + 1) | 0;
    }
  }

  #send(from: number, words: Float64Array, at: number): void {
    assert(
      words[at + M_SEQUENCE] <= this.replicas[from].state.persistedSequence,
      'a message must not be sent before its persist sequence is durable',
    );
    for (let to = 0; to < this.#members; to++) {
      if ((words[at + M_TO] & (1 << to)) === 0) continue;
      const queue = this.#queues[to];
      assert(((queue.tail - queue.head) | 0) <= QUEUE_MASK, 'the messages in flight must fit in their queue');
      const base = (queue.tail & QUEUE_MASK) * MESSAGE_FIELDS;
      const message = queue.words;
      for (let field = 0; field < MESSAGE_FIELDS; field++) message[base + field] = words[at + field];
      message[base + M_TO] = to;
      queue.tail = (queue.tail + 1) | 0;
    }
  }
}
