/**
 * Computes the chosen values from the definition of Paxos: an accept quorum has durable votes in one ballot of one
 * epoch (I10). A value after the stop-sign of its epoch is void (M1), and an epoch has one configuration (I25).
 */
import * as assert from 'uvu/assert';
import { M_BALLOT, M_EPOCH, M_SLOT, M_VALUE_CRC, M_VALUE_LENGTH } from '../../src/paxos/message.ts';
import { A_OP, PERSIST_VOTE } from '../../src/paxos/outbox.ts';
import type { Quorums } from '../../src/paxos/quorum.ts';

interface Epoch {
  first: number;
  quorums: Quorums;
  chosen: Map<number, number>;
}

export class EpochOracle {
  /** Index 0 holds epoch 1. */
  readonly epochs: Epoch[];
  readonly #votes = new Map<string, { members: number; value: number; length: number }>();

  constructor(quorums: Quorums) {
    this.epochs = [{ first: 0, quorums, chosen: new Map() }];
  }

  /** Records that a member entered an epoch whose first slot is `first`. */
  onEntered(epoch: number, first: number, quorums: Quorums): void {
    const known = this.epochs[epoch - 1];
    if (known === undefined) {
      assert.is(epoch, this.epochs.length + 1, 'M4: epochs follow one another');
      this.epochs.push({ first, quorums, chosen: new Map() });
      return;
    }
    assert.is(known.first, first, `I25: epoch ${epoch} begins at two slots`);
    assert.is(known.quorums.voters, quorums.voters, `I25: epoch ${epoch} has two configurations`);
  }

  onDurable(member: number, record: Float64Array): void {
    if (record[A_OP] !== PERSIST_VOTE) return;
    const slot = record[M_SLOT];
    const value = record[M_VALUE_CRC];
    const length = record[M_VALUE_LENGTH];
    const key = `${record[M_EPOCH]}:${record[M_BALLOT]}:${slot}`;
    const vote = this.#votes.get(key) ?? { members: 0, value, length };
    assert.is(vote.value, value, `I3: slot ${slot} has two values in one ballot`);
    vote.members |= 1 << member;
    this.#votes.set(key, vote);
    const { quorums, chosen } = this.epochs[record[M_EPOCH] - 1];
    if (!quorums.isAcceptQuorum(vote.members)) return;
    assert.is(chosen.get(slot) ?? value, value, `I12: slot ${slot} has two chosen values`);
    chosen.set(slot, value);
  }

  /** Returns the chosen value of a slot, ignoring void ones. */
  valueAt(slot: number): number | undefined {
    return this.epochs.findLast(({ first }) => first <= slot)?.chosen.get(slot);
  }

  get chosenCount(): number {
    return this.epochs.reduce((sum, { chosen }) => sum + chosen.size, 0);
  }
}
