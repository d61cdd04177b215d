/**
 * Runs Paxos cores over an unreliable network and disks, with an oracle that computes the chosen values from the disks
 * alone. A value is represented by its checksum. The test triggers every event: deliveries, losses, duplicates, disk
 * writes, ticks and crashes.
 *
 *   replica ─▶ outbox ─┬─ PERSIST ─▶ records ─▶ durable prefix ─▶ oracle: an accept quorum of durable votes = chosen
 *      ▲               ├─ SEND ────▶ held until its sequence is durable ─▶ network: any order, any number of times
 *      │               └─ COMMIT ──▶ must agree with the oracle
 *      └──── step ◀──────────────────────────────────────────────────────────┘
 */
import * as assert from 'uvu/assert';
import { popcount } from '../../src/base/bits.ts';
import { Prng } from '../../src/base/prng.ts';
import { Configuration } from '../../src/paxos/configuration.ts';
import * as M from '../../src/paxos/message.ts';
import * as O from '../../src/paxos/outbox.ts';
import { Quorums } from '../../src/paxos/quorum.ts';
import {
  recoverCommit,
  recoverEpoch,
  recoverLostState,
  recoverPromise,
  recoverSequence,
  recoverValue,
} from '../../src/paxos/recovery.ts';
import { Replica } from '../../src/paxos/replica.ts';
import type { Timing } from '../../src/paxos/replica-state.ts';
import { stateOf, toMessage } from './core.ts';
import { EpochOracle } from './epoch-oracle.ts';
import { checkAcross, checkBasic, checkDelta, snapshotOf } from './invariants.ts';

const TIMING: Timing = {
  heartbeatTicks: 2,
  electionTimeoutTicks: 8,
  electionJitterTicks: 6,
  retryTicks: 3,
  windowSlotsMax: 8,
  quiesceTicks: 6,
};
const NETWORK_MESSAGES_MAX = 300;
const VALUE_LENGTH = 8;
/** A log entry that marks lost records. */
const FORGOTTEN = -1;

interface ReadRound {
  serial: number;
  leadership: number;
  index: number;
  /** Every slot that any replica had applied when the round began is below this one. */
  required: number;
}

interface Member {
  replica: Replica;
  /** The replica's PERSIST_* actions, in log order. */
  records: Float64Array[];
  durable: number;
  held: Float64Array[];
  /** The value last recorded for each slot. 0 is a no-op. */
  values: Map<number, number>;
  round: ReadRound | undefined;
  lives: number;
}

export class FaultyCore {
  readonly members: Member[];
  readonly network: Float64Array[] = [];
  readonly oracle: EpochOracle;
  /** Maps the value of each stop-sign to the bit mask of the voters that it names. */
  readonly #voters = new Map<number, number>();
  readonly quorums: Quorums;
  proposed = 0;
  leaderships = 0;
  confirmedReads = 0;
  forgotten = 0;
  readonly #prng = new Prng(1);

  constructor(quorums: Quorums) {
    this.quorums = quorums;
    this.oracle = new EpochOracle(quorums);
    this.members = Array.from({ length: quorums.memberCount }, (_, index) => ({
      replica: this.#makeReplica(index, 0),
      records: [],
      durable: 0,
      held: [],
      values: new Map<number, number>(),
      round: undefined,
      lives: 1,
    }));
  }

  #makeReplica(index: number, life: number): Replica {
    const ids = Array.from({ length: this.quorums.memberCount }, (_, i) => i + 1);
    return new Replica({
      configuration: new Configuration(1, ids, index, this.quorums),
      timing: TIMING,
      prng: this.#prng.fork(`${index} ${life}`),
      preferred: 0,
      sameValue: () => true,
    });
  }

  #member(index: number): Member {
    return this.members[index % this.members.length] as Member;
  }

  #configuration(epoch: number, index: number, voters: number): Configuration {
    const ids = Array.from({ length: this.quorums.memberCount }, (_, i) => i + 1);
    return new Configuration(epoch, ids, index, new Quorums(ids.length, undefined, undefined, voters));
  }

  /** Calls a replica, checks all invariants, and executes its outbox. */
  #act(index: number, call: (replica: Replica) => void): void {
    const member = this.#member(index);
    const state = stateOf(member.replica);
    const before = snapshotOf(state);
    call(member.replica);
    checkBasic(state);
    checkDelta(before, snapshotOf(state));
    this.leaderships += state.leadershipSerial - before.leadershipSerial;
    this.#drain(index % this.members.length, member);
    checkAcross(this.members.map(({ replica }) => stateOf(replica)));
  }

  #drain(index: number, member: Member): void {
    const { outbox, state } = member.replica;
    for (let i = 0; i < outbox.count; i++) {
      const at = outbox.at(i);
      const action = outbox.words.slice(at, at + O.ACTION_FIELDS);
      const op = action[O.A_OP];
      if (op === O.SEND) member.held.push(action);
      else if (op === O.COMMIT) this.#checkCommit(index, action[M.M_COMMIT]);
      else if (op !== O.ROLE) {
        member.records.push(action);
        if (op !== O.PERSIST_PROMISE && op !== O.PERSIST_EPOCH) {
          member.values.set(action[M.M_SLOT], action[M.M_VALUE_CRC]);
        }
      }
    }
    outbox.clear();
    const isReady = (action: Float64Array): boolean => action[M.M_SEQUENCE] <= state.persistedSequence;
    for (const action of member.held.filter(isReady)) this.#send(member, action);
    member.held = member.held.filter((action) => !isReady(action));
    this.#checkRound(member);
  }

  #checkCommit(index: number, commit: number): void {
    const { values } = this.#member(index);
    for (let slot = 0; slot < commit; slot++) {
      const value = this.oracle.valueAt(slot);
      assert.ok(value !== undefined, `I10: member ${index} commits slot ${slot}, which nobody chose`);
      assert.is(values.get(slot), value, `I12: member ${index} applies another value in ${slot}`);
    }
  }

  #send(member: Member, action: Float64Array): void {
    const to = action[M.M_TO];
    for (let index = 0; index < this.members.length; index++) {
      if ((to & (1 << index)) === 0) continue;
      const words = toMessage(action, index);
      if (words[M.M_VALUE_LENGTH] === -1) this.#fillFromLog(words, member.values);
      this.network.push(words);
    }
    while (this.network.length > NETWORK_MESSAGES_MAX) this.network.shift();
  }

  #fillFromLog(words: Float64Array, values: ReadonlyMap<number, number>): void {
    const value = values.get(words[M.M_SLOT]);
    assert.ok(value !== undefined, 'I14: what is served was recorded');
    words[M.M_VALUE_LENGTH] = value === 0 ? 0 : VALUE_LENGTH + (this.#voters.has(value) ? M.STOP_SIGN : 0);
    words[M.M_VALUE_CRC] = value;
  }

  tick(index: number): void {
    this.#act(index, (replica) => replica.tick());
  }

  /** Delivers the message in flight that `choice` selects. With `keep`, a duplicate stays in the network. */
  deliver(choice: number, keep = false): void {
    if (this.network.length === 0) return;
    const at = choice % this.network.length;
    const words = this.network[at] as Float64Array;
    if (!keep) this.network.splice(at, 1);
    this.#act(words[M.M_TO], (replica) => replica.step(words));
  }

  lose(choice: number): void {
    if (this.network.length > 0) this.network.splice(choice % this.network.length, 1);
  }

  /** Makes `count` more records durable, in order. */
  persist(index: number, count: number): void {
    const member = this.#member(index);
    const end = Math.min(member.durable + count, member.records.length);
    if (end === member.durable) return;
    this.#harden(index % this.members.length, member, end);
    const sequence = (member.records[end - 1] as Float64Array)[M.M_SEQUENCE];
    this.#act(index, (replica) => replica.persisted(sequence));
  }

  #harden(index: number, member: Member, end: number): void {
    for (let i = member.durable; i < end; i++) this.oracle.onDurable(index, member.records[i] as Float64Array);
    member.durable = end;
  }

  /** Proposes a new value if the member may, and returns whether it did. */
  propose(index: number): boolean {
    if (!this.#member(index).replica.canPropose) return false;
    this.proposed += 1;
    this.#act(index, (replica) => replica.propose(VALUE_LENGTH, this.proposed));
    return true;
  }

  /** Makes an eligible member propose a stop-sign with at least three voters. */
  changeVoters(choice: number): void {
    const all = 2 ** this.members.length - 1;
    const voters = popcount(choice & all) < 3 ? all : choice & all;
    const index = this.members.findIndex(({ replica }) => replica.canPropose);
    if (this.members.length < 3 || index < 0) return;
    this.proposed += 1;
    this.#voters.set(this.proposed, voters);
    this.#act(index, (replica) => replica.epochs.proposeStop(VALUE_LENGTH, this.proposed));
  }

  /** Moves the member to the next epoch if it has learned every slot up to the stop-sign. */
  enter(index: number): void {
    const { replica, values } = this.#member(index);
    const { nextEpochSlot: border, configuration } = replica.state;
    if (border === 0) return;
    const voters = this.#voters.get(values.get(border - 1) as number) as number;
    const next = this.#configuration(configuration.epoch + 1, configuration.self, voters);
    this.oracle.onEntered(next.epoch, border, next.quorums);
    this.#act(index, (core) => void core.epochs.enter(next));
  }

  beginRead(index: number): void {
    const member = this.#member(index);
    if (!member.replica.isLeader || member.round !== undefined) return;
    const required = Math.max(...this.members.map(({ replica }) => replica.commitWatermark));
    const leadership = member.replica.state.leadershipSerial;
    const at = member.replica.readIndex;
    this.#act(index, (replica) => {
      member.round = { serial: replica.beginReadRound(), leadership, index: at, required };
    });
  }

  #checkRound(member: Member): void {
    const { round, replica } = member;
    if (round === undefined) return;
    const isOver = !replica.isLeader || replica.state.leadershipSerial !== round.leadership;
    if (!isOver && replica.confirmedRound < round.serial) return;
    member.round = undefined;
    if (isOver) return;
    assert.ok(round.index >= round.required, 'I19: a confirmed read misses what was acknowledged before it began');
    this.confirmedReads += 1;
  }

  /**
   * Crashes the member. It keeps the durable prefix of its log, plus `extra` records that reached the disk without
   * being reported.
   */
  crash(index: number, extra: number): void {
    const member = this.#member(index);
    const self = index % this.members.length;
    member.records.length = Math.min(member.durable + extra, member.records.length);
    this.#harden(self, member, member.records.length);
    this.#restart(self, member);
  }

  /**
   * Makes the member lose durable records and detect the loss. This does nothing if there are fewer than three members,
   * or if a member is still recovering from a loss.
   */
  forget(index: number, kept: number): void {
    const member = this.#member(index);
    const isAnybodyAway = this.members.some((other) => hasForgotten(other.records.slice(0, other.durable)));
    if (isAnybodyAway || this.members.length < 3) return;
    member.records.length = kept % (member.durable + 1);
    const marker = new Float64Array(O.ACTION_FIELDS);
    marker[O.A_OP] = FORGOTTEN;
    member.records.push(marker);
    member.durable = member.records.length;
    this.forgotten += 1;
    this.#restart(index % this.members.length, member);
  }

  #restart(self: number, member: Member): void {
    member.held = [];
    member.round = undefined;
    member.values.clear();
    const serial = member.replica.state.leadershipSerial;
    member.replica = this.#makeReplica(self, member.lives);
    member.lives += 1;
    const state = stateOf(member.replica);
    state.leadershipSerial = serial;
    for (const record of member.records) this.#recover(member, record);
    checkBasic(state);
    this.#checkCommit(self, state.commitWatermark);
    const known = member.records.findLastIndex((record) => record[O.A_OP] === FORGOTTEN) + 1;
    for (const record of member.records.slice(known)) checkRemembered(member.replica, record);
  }

  #recover({ replica, values }: Member, record: Float64Array): void {
    const state = stateOf(replica);
    if (record[O.A_OP] === FORGOTTEN) {
      recoverLostState(state);
      return;
    }
    const [ballot, sequence] = [record[M.M_BALLOT], record[M.M_SEQUENCE]];
    if (record[O.A_OP] === O.PERSIST_EPOCH) {
      const first = record[M.M_SLOT];
      const voters = this.#voters.get(values.get(first - 1) as number) as number;
      const next = this.#configuration(record[M.M_EPOCH], state.configuration.self, voters);
      recoverEpoch(state, next, first, ballot, sequence);
      return;
    }
    recoverCommit(state, record[M.M_COMMIT]);
    recoverSequence(state, sequence);
    if (record[O.A_OP] === O.PERSIST_PROMISE) {
      recoverPromise(state, ballot, sequence);
      return;
    }
    const [slot, crc] = [record[M.M_SLOT], record[M.M_VALUE_CRC]];
    values.set(slot, crc);
    recoverValue(state, slot, ballot, sequence, record[M.M_VALUE_LENGTH], crc);
  }

  /** Runs a round without faults: all members tick, and all records and messages complete until nothing changes. */
  settle(): void {
    for (let index = 0; index < this.members.length; index++) this.tick(index);
    for (let index = 0; index < this.members.length; index++) this.enter(index);
    for (let left = 10_000; left > 0; left--) {
      this.members.forEach((_, index) => void this.persist(index, Number.MAX_SAFE_INTEGER));
      if (this.network.length === 0) return;
      this.deliver(0);
    }
    assert.unreachable('a round ends');
  }
}

/** True if no durable record after the last loss shows that the rejoin is complete. */
function hasForgotten(durable: readonly Float64Array[]): boolean {
  const isSilent = (op: number): boolean => op === O.PERSIST_LEARNED || op === O.PERSIST_EPOCH;
  const last = durable.findLast((record) => !isSilent(record[O.A_OP]));
  return last?.[O.A_OP] === FORGOTTEN;
}

/** Checks that a restarted replica has recovered the effect of a durable record (rule I20). */
function checkRemembered({ state }: Replica, record: Float64Array): void {
  const ballot = record[M.M_BALLOT];
  const slot = record[M.M_SLOT];
  assert.ok(state.promisedBallot >= ballot, 'I20: a durable promise, or that of a durable vote, is known again');
  assert.ok(state.persistedSequence >= record[M.M_SEQUENCE], 'I20: sequences go on behind the last one');
  const isOfEpoch = record[M.M_EPOCH] === state.configuration.epoch;
  if (!isOfEpoch || record[O.A_OP] === O.PERSIST_PROMISE || record[O.A_OP] === O.PERSIST_EPOCH) return;
  if (slot < state.commitWatermark) return;
  const i = state.window.index(slot);
  assert.ok(state.window.voteBallot[i] >= ballot, 'I20: a durable vote is known again');
  if (ballot === 0) assert.is(state.window.learned[i], 1, 'I20: a durable chosen value is known again');
}
