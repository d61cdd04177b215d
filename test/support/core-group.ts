/** The cores of one group, joined by a network that the test controls. Records are durable at once, unless a disk is stalled. */
import * as assert from 'uvu/assert';
import { Prng } from '../../src/base/prng.ts';
import { Configuration } from '../../src/paxos/configuration.ts';
import * as M from '../../src/paxos/message.ts';
import { A_OP, PERSIST_LEARNED, PERSIST_VOTE, SEND } from '../../src/paxos/outbox.ts';
import { Replica } from '../../src/paxos/replica.ts';
import type { LeaseTerms } from '../../src/paxos/replica-state.ts';
import { TIMING, toMessage } from './core.ts';

export type Filter = (message: Float64Array) => boolean;

/** Selects the messages that neither come from `member` nor go to it. */
export const without =
  (member: number): Filter =>
  (message) =>
    message[M.M_FROM] !== member && message[M.M_TO] !== member;

export const ofKind =
  (...kinds: number[]): Filter =>
  (message) =>
    kinds.includes(message[M.M_KIND]);

/** All values have this length, and their slot's number as their checksum. */
const VALUE_BYTES = 8;

export class CoreGroup {
  readonly replicas: Replica[];
  /** Each member's clock, which it reads before every step. */
  readonly clocks: Float64Array;
  network: Float64Array[] = [];
  /** Every vote so far. It is durable once its member's `persistedSequence` has reached `sequence`. */
  readonly votes: { member: number; ballot: number; slot: number; sequence: number }[] = [];
  /** The members whose records do not become durable, and the messages that wait for those records. */
  readonly #stalled = new Map<number, Float64Array[]>();
  /** The length and checksum of each member's values, which the driver would find in its log. */
  readonly #values: Map<number, [number, number]>[];

  /** Member 0 leads. */
  constructor(members: number, lease?: LeaseTerms, timing = TIMING) {
    const nodeIds = Array.from({ length: members }, (_, m) => m + 1);
    this.clocks = Float64Array.from(nodeIds, (id) => 1e6 * id);
    this.#values = nodeIds.map(() => new Map());
    this.replicas = nodeIds.map((id, self) => {
      const configuration = new Configuration(1, nodeIds, self);
      return new Replica({ configuration, timing, lease, prng: new Prng(id), preferred: 0, sameValue: () => true });
    });
    this.tick(0);
    this.settle();
    assert.ok(this.replicas[0].isLeader, 'the first election succeeds');
  }

  /** Gives one input to a member, and puts what it sends on the network. */
  act<T>(member: number, input: (replica: Replica) => T): T {
    const replica = this.replicas[member];
    replica.inputs.setClock(this.clocks.subarray(member));
    const result = input(replica);
    this.#drain(member);
    while (!this.#stalled.has(member) && replica.state.persistedSequence < replica.state.lastSequence) {
      replica.persisted(replica.state.lastSequence);
      this.#drain(member);
    }
    return result;
  }

  #drain(member: number): void {
    const { outbox, state } = this.replicas[member];
    for (let i = 0; i < outbox.count; i++) {
      const action = outbox.words.subarray(outbox.at(i));
      const slot = action[M.M_SLOT];
      if (action[A_OP] === PERSIST_VOTE || action[A_OP] === PERSIST_LEARNED)
        this.#values[member].set(slot, [action[M.M_VALUE_LENGTH], action[M.M_VALUE_CRC]]);
      if (action[A_OP] === PERSIST_VOTE)
        this.votes.push({ member, ballot: action[M.M_BALLOT], slot, sequence: action[M.M_SEQUENCE] });
      if (action[A_OP] !== SEND) continue;
      if (action[M.M_KIND] === M.LEARNED) action.set(this.#values[member].get(slot) ?? [], M.M_VALUE_LENGTH);
      const queue = (action[M.M_SEQUENCE] > state.persistedSequence && this.#stalled.get(member)) || this.network;
      for (let to = 0; to < this.replicas.length; to++)
        if (((action[M.M_TO] >>> to) & 1) === 1) queue.push(toMessage(action, to));
    }
    outbox.clear();
  }

  stall(member: number): void {
    if (!this.#stalled.has(member)) this.#stalled.set(member, []);
  }

  /** Ends a stall, so that all of the member's records are durable. */
  flush(member: number): void {
    this.network.push(...(this.#stalled.get(member) ?? []));
    this.#stalled.delete(member);
    this.act(member, () => {});
  }

  tick(member: number): void {
    this.act(member, (replica) => replica.tick());
  }

  propose(member = 0): number {
    return this.act(member, (replica) => replica.propose(VALUE_BYTES, replica.state.window.nextSlot));
  }

  /** Removes the selected messages from the network. */
  take(filter: Filter = () => true): Float64Array[] {
    const taken = this.network.filter(filter);
    this.network = this.network.filter((message) => !taken.includes(message));
    return taken;
  }

  deliver(message: Float64Array): void {
    this.act(message[M.M_TO], (replica) => replica.step(message));
  }

  /** Delivers the selected messages, and those that they cause. Returns their kinds. */
  settle(filter?: Filter): string[] {
    const kinds: string[] = [];
    for (let taken = this.take(filter); taken.length > 0; taken = this.take(filter)) {
      for (const message of taken) this.deliver(message);
      kinds.push(...taken.map((message) => M.kindName(message[M.M_KIND])));
    }
    return kinds;
  }
}
