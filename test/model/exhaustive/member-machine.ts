/**
 * Models one member as a finite state machine. A state consists of the replica's fields ("cells"), its log, the
 * messages that wait for durability, and all messages that it has sent. Each transition runs once on the real Paxos
 * core, and is checked and cached.
 *
 *   state ── event ──▶ load the cells into the replica ─▶ call ─▶ check invariants ─▶ drain the outbox ─▶ next state
 *
 * The network is the union of all messages ever sent. A message may be delivered at any time, any number of times, or
 * never.
 */

import { ACCEPTOR_WINDOW_SLOTS, MEMBERS_MAX } from '../../../src/base/limits.ts';
import type { Prng } from '../../../src/base/prng.ts';
import { Configuration } from '../../../src/paxos/configuration.ts';
import * as M from '../../../src/paxos/message.ts';
import * as O from '../../../src/paxos/outbox.ts';
import { Quorums } from '../../../src/paxos/quorum.ts';
import {
  recoverCommit,
  recoverEpoch,
  recoverPromise,
  recoverSequence,
  recoverValue,
} from '../../../src/paxos/recovery.ts';
import type { Replica } from '../../../src/paxos/replica.ts';
import { CANDIDATE, FAR_US, FOLLOWER, LEADER, type Timing } from '../../../src/paxos/replica-state.ts';
import { message, stateOf, toMessage } from '../../support/core.ts';
import { checkBasic, checkDelta, snapshotOf } from '../../support/invariants.ts';
import {
  asSet,
  fillFromLog,
  forgetUnread,
  isDead,
  lastValue,
  type Profile,
  STOP_VALUES,
  VALUE_LENGTH,
} from './effects.ts';
import { Interner } from './interner.ts';
import { INPUTS, type InputName, isBarred } from './node-inputs.ts';
import { Cells, type ReplicaClass } from './open-core.ts';
import type { Scope } from './scopes.ts';

/** Local events are negative numbers. An event of 0 or more delivers the message with that id. */
export const CAMPAIGN = -1;
export const PROPOSE = -2;
export const PERSIST = -3;
export const CRASH = -4;
export const JUMP = -5;
export const CHANGE = -6;
export const ENTER = -7;
export const INPUT = -8;
export const OWN_EVENTS: readonly number[] = [CAMPAIGN, PROPOSE, PERSIST, CRASH, JUMP, CHANGE, ENTER, INPUT];

const TIMING: Timing = {
  heartbeatTicks: 1,
  electionTimeoutTicks: 1000,
  electionJitterTicks: 0,
  retryTicks: 1,
  windowSlotsMax: 2,
  quiesceTicks: 0,
};
const PROFILES_MAX = 2 ** 16;
/** A time jump lasts this many ticks, which exceeds every timeout except the election timeout. */
const JUMP_TICKS = 6;
/**
 * Classes and fields that the core never reads in a scenario without time jumps. They are ignored when states are
 * compared.
 */
const UNREAD_WITHOUT_TIME = [
  ...['CatchUp', 'LeaderHeartbeat', 'Election', 'Rejoin', 'leaderHint', 'sentTick'],
  ...['Retransmitter', 'resendTo', 'Transfer'],
];
/**
 * Proposer fields that are ignored when the states of a follower are compared, because the next campaign resets them.
 * The number of the last attempt is not reset, so it is not listed.
 */
const UNREAD_BY_FOLLOWER = [
  ...['ballot', 'promisedMembers', 'recoveryEnd', 'awaitedValues', '_ownVoteCursor', '_prepareTick', '_movedTick'],
  ...['PromiseTracker', 'proposal', 'acceptedMembers', 'sentTick', 'reportedBallot', 'reportedLength', 'reportedCrc'],
  ...['reportedHolders', 'reportedMembers', 'VoteNotices', 'noticeMembers', 'Retransmitter', 'resendTo', 'Transfer'],
];
/** Fields that only a later campaign reads. They are ignored once a member has no campaigns left. */
const UNREAD_WITHOUT_CAMPAIGN = ['seenBallot', '_attempt'];
const UNREAD_BY_LEADER = ['PromiseTracker', 'promisedMembers', 'reportedMembers'];
const steady = { range: (min: number) => min, fork: () => steady } as unknown as Prng;

export interface Message {
  words: Float64Array;
  to: number;
}

export interface MemberState {
  cells: Float64Array;
  records: readonly Float64Array[];
  durable: number;
  held: readonly Float64Array[];
  /** Ids of all messages that this member ever sent. */
  sent: readonly number[];
  campaigns: number;
  proposals: number;
  crashes: number;
  jumps: number;
  changes: number;
  inputs: number;
  /** The value of the stop-sign that began this member's epoch, or 0 in the first epoch. */
  stop: number;
  border: number;
  isLeader: boolean;
  canPropose: boolean;
  nextSlot: number;
  commit: number;
  /** The read index of a leader of the first epoch that confirms reads, or else -1. */
  readIndex: number;
  /** The id of this state's `Facts`: the durable votes and applied values that the oracle checks. */
  facts: number;
  /** Caches the id of the next state for each event, or -1 if the event is impossible. */
  next: Map<number, number>;
  profile: number;
  /**
   * Caches the id of this state without the messages that can no longer have an effect. The key combines the profiles
   * of all members.
   */
  without: Map<number, number>;
}

export interface Facts {
  /** Durable votes: ballot, slot, value, epoch. */
  votes: readonly (readonly [ballot: number, slot: number, value: number, epoch?: number])[];
  /** The value of each slot below the commit watermark. */
  applied: readonly number[];
}

/** The id tables that the state machines of all members share. */
export interface Tables {
  messages: Interner<Message>;
  facts: Interner<Facts>;
  profiles: Interner<Profile>;
}

type Draft = Omit<
  MemberState,
  'border' | 'isLeader' | 'canPropose' | 'nextSlot' | 'commit' | 'readIndex' | 'facts' | 'profile' | 'next' | 'without'
>;

export class MemberMachine {
  readonly states = new Interner<MemberState>();
  readonly #index: number;
  readonly #scope: Scope;
  readonly #tables: Tables;
  readonly #replica: Replica;
  readonly #cells: Cells;
  readonly #scratch: Buffer;
  readonly #configurations = new Map<number, Configuration>();
  readonly #newborn: Float64Array;
  /**
   * The indexes of the replica fields that can still be read, for each role and for whether the member may campaign
   * again.
   */
  readonly #readCells: Int32Array[] = [];
  transitions = 0;

  constructor(replicaClass: ReplicaClass, scope: Scope, index: number, tables: Tables) {
    this.#index = index;
    this.#scope = scope;
    this.#tables = tables;
    this.#replica = new replicaClass({
      configuration: this.#configurationBehind(0),
      timing: TIMING,
      prng: steady,
      sameValue: () => true,
    });
    if ((((scope.unverified ?? 0) >>> index) & 1) === 1) this.#replica.recovery.unverified();
    if (scope.notices === true) stateOf(this.#replica).roundTripsUs.fill(FAR_US);
    const limits = new Map([
      [ACCEPTOR_WINDOW_SLOTS, scope.slots],
      [MEMBERS_MAX, scope.members],
    ]);
    this.#cells = new Cells(this.#replica, limits);
    this.#newborn = this.#cells.save();
    this.#scratch = Buffer.alloc(2 + 9 * this.#newborn.length);
    const always = scope.jumpsMax === 0 ? UNREAD_WITHOUT_TIME : [];
    for (const role of [FOLLOWER, CANDIDATE, LEADER]) {
      const byRole = role === FOLLOWER ? UNREAD_BY_FOLLOWER : role === LEADER ? UNREAD_BY_LEADER : [];
      this.#readCells[2 * role] = this.#cells.readCells(new Set([...always, ...byRole]));
      // With no campaigns left, the highest ballot seen is never read again, and a follower does not read its attempt
      // number either.
      this.#readCells[2 * role + 1] = this.#cells.readCells(
        new Set([...always, ...byRole, ...(role === FOLLOWER ? UNREAD_WITHOUT_CAMPAIGN : ['seenBallot'])]),
      );
    }
  }

  /** Returns the id of the initial state, in which the log is empty. */
  begin(): number {
    const used = { campaigns: 0, proposals: 0, crashes: 0, jumps: 0, changes: 0, inputs: 0, stop: 0 };
    this.#load(this.#newborn, 0);
    return this.#intern({ cells: this.#newborn, records: [], durable: 0, held: [], sent: [], ...used });
  }

  /**
   * Returns the configuration of the epoch that the stop-sign `stop` begins. With 0 it is that of the first epoch, in
   * which all members vote.
   */
  #configurationBehind(stop: number): Configuration {
    const { members, next = [], quorums } = this.#scope;
    const ids = Array.from({ length: members }, (_, i) => i + 1);
    if (stop === 0) return new Configuration(1, ids, this.#index, quorums);
    return new Configuration(2, ids, this.#index, new Quorums(members, undefined, undefined, next[stop - STOP_VALUES]));
  }

  /**
   * Loads saved fields into the replica. They are only numbers, so the configuration and epoch are derived from the
   * stop-sign.
   */
  #load(cells: Float64Array, stop: number): void {
    const { outbox } = this.#replica;
    const state = stateOf(this.#replica);
    this.#cells.load(cells);
    state.configuration = this.#configurations.get(stop) ?? this.#configurationBehind(stop);
    this.#configurations.set(stop, state.configuration);
    outbox.epoch = state.configuration.epoch;
  }

  /** Returns the id of the state after `event`, or -1 if the event is impossible. */
  after(id: number, event: number): number {
    const state = this.states.get(id);
    const known = state.next.get(event);
    if (known !== undefined) return known;
    const next = this.#isPossible(state, event) ? this.#run(state, event) : -1;
    state.next.set(event, next);
    return next;
  }

  /** Returns the input that this member gets next in the given state, if any is left. */
  nextInput({ inputs }: Pick<MemberState, 'inputs'>): InputName | undefined {
    return this.#scope.inputs?.[this.#index][inputs];
  }

  #isPossible(state: MemberState, event: number): boolean {
    const { slots, campaigns, proposals, crashes, jumps, next } = this.#scope;
    const self = this.#index;
    if (event === CAMPAIGN) return state.campaigns < campaigns[self] && !state.isLeader;
    if (event === PERSIST) return state.durable < state.records.length;
    if (event === CRASH) return state.crashes < crashes[self];
    if (event === JUMP) return state.jumps < jumps[self];
    if (event === ENTER) return state.border !== 0;
    if (event === INPUT) return this.nextInput(state) !== undefined;
    const isOpen = state.canPropose && state.nextSlot < slots;
    if (event === CHANGE) return isOpen && state.stop === 0 && state.changes === 0 && (next?.[self] ?? 0) !== 0;
    if (event !== PROPOSE) return true;
    return isOpen && state.proposals < proposals[self];
  }

  #run(state: MemberState, event: number): number {
    this.transitions += 1;
    this.#load(state.cells, state.stop);
    if (event === CRASH) return this.#crash(state);
    const replica = this.#replica;
    const draft = { ...state };
    const before = snapshotOf(stateOf(replica));
    const mustFollow = replica.state.role === FOLLOWER && isBarred(replica.state);
    if (event === PERSIST) this.#persist(draft);
    else if (event === PROPOSE) this.#propose(draft);
    else if (event === CAMPAIGN) this.#campaign(draft);
    else if (event === JUMP) this.#jump(draft);
    else if (event === CHANGE) this.#change(draft);
    else if (event === ENTER) this.#enter(draft);
    else if (event === INPUT) this.#input(draft);
    else replica.step(this.#tables.messages.get(event).words);
    if (mustFollow && replica.state.role !== FOLLOWER) throw new Error('a member campaigns although it may not lead');
    checkBasic(stateOf(replica));
    checkDelta(before, snapshotOf(stateOf(replica)));
    this.#drain(draft);
    draft.cells = this.#cells.save();
    return this.#intern(draft);
  }

  #persist(draft: Draft): void {
    const record = draft.records[draft.durable] as Float64Array;
    draft.durable += 1;
    this.#replica.persisted(record[M.M_SEQUENCE]);
  }

  /** Proposes a unique value, which encodes the proposer and its proposal count. */
  #propose(draft: Draft): void {
    draft.proposals += 1;
    const { commitWatermark: commit, promisedBallot: ballot } = this.#replica.state;
    const from = (this.#index + 1) % this.#scope.members;
    if (this.#scope.notices === true) this.#replica.notices.onForward(message(M.FORWARD, { from, ballot, commit }));
    this.#replica.propose(VALUE_LENGTH, 10 * (this.#index + 1) + draft.proposals);
  }

  #change(draft: Draft): void {
    draft.changes += 1;
    this.#replica.epochs.proposeStop(VALUE_LENGTH, STOP_VALUES + this.#index);
  }

  #input(draft: Draft): void {
    INPUTS[this.nextInput(draft) as InputName](this.#replica.inputs);
    draft.inputs += 1;
  }

  #enter(draft: Draft): void {
    draft.stop = lastValue(draft.records, this.#replica.state.nextEpochSlot - 1);
    this.#replica.epochs.enter(this.#configurationBehind(draft.stop));
  }

  /**
   * Starts a campaign by faking a leadership transfer from another member. An election timeout could have the same
   * effect.
   */
  #campaign(draft: Draft): void {
    draft.campaigns += 1;
    const { configuration, promisedBallot } = this.#replica.state;
    const words = new Float64Array(M.MESSAGE_FIELDS);
    const from = (this.#index + 1) % this.#scope.members;
    words.set([M.TRANSFER, from, this.#index, configuration.epoch, promisedBallot]);
    this.#replica.step(words);
  }

  #jump(draft: Draft): void {
    draft.jumps += 1;
    stateOf(this.#replica).tick += JUMP_TICKS;
    this.#replica.tick();
  }

  /**
   * Crashes the member and recovers it from its durable records. A record that became durable without being reported
   * needs no case of its own, because it is equivalent to one whose messages were lost.
   */
  #crash(state: MemberState): number {
    const records = state.records.slice(0, state.durable);
    this.#load(this.#newborn, 0);
    const replicaState = stateOf(this.#replica);
    let stop = 0;
    for (const record of records) {
      const [ballot, sequence] = [record[M.M_BALLOT], record[M.M_SEQUENCE]];
      if (record[O.A_OP] === O.PERSIST_EPOCH) {
        stop = lastValue(records, record[M.M_SLOT] - 1);
        recoverEpoch(replicaState, this.#configurationBehind(stop), record[M.M_SLOT], ballot, sequence);
        continue;
      }
      recoverCommit(replicaState, record[M.M_COMMIT]);
      recoverSequence(replicaState, sequence);
      if (record[O.A_OP] === O.PERSIST_PROMISE) recoverPromise(replicaState, ballot, sequence);
      else {
        const [slot, length, crc] = [record[M.M_SLOT], record[M.M_VALUE_LENGTH], record[M.M_VALUE_CRC]];
        recoverValue(replicaState, slot as number, ballot, sequence, length as number, crc as number);
      }
    }
    checkBasic(replicaState);
    const cells = this.#cells.save();
    return this.#intern({ ...state, cells, records, held: [], stop, crashes: state.crashes + 1 });
  }

  #drain(draft: Draft): void {
    const { outbox, state } = this.#replica;
    const records = [...draft.records];
    const held = [...draft.held];
    for (let i = 0; i < outbox.count; i++) {
      const at = outbox.at(i);
      const action = outbox.words.slice(at, at + O.ACTION_FIELDS);
      const op = action[O.A_OP];
      if (op === O.SEND) held.push(action);
      else if (op !== O.COMMIT && op !== O.ROLE) records.push(action);
    }
    outbox.clear();
    draft.records = records;
    const isReady = (action: Float64Array): boolean => action[M.M_SEQUENCE] <= state.persistedSequence;
    const sent = new Set(draft.sent);
    for (const action of held) if (isReady(action) && this.#isHeeded(action)) this.#send(action, records, sent);
    draft.held = asSet(held.filter((action) => !isReady(action)));
    draft.sent = [...sent].sort((a, b) => a - b);
  }

  /** False for a heartbeat reply in a scenario without time jumps, in which such a reply has no effect. */
  #isHeeded(action: Float64Array): boolean {
    return this.#scope.jumpsMax > 0 || action[M.M_KIND] !== M.HEARTBEAT_REPLY;
  }

  #send(action: Float64Array, records: readonly Float64Array[], sent: Set<number>): void {
    for (let to = 0; to < this.#scope.members; to++) {
      if ((action[M.M_TO] & (1 << to)) === 0) continue;
      const words = toMessage(action, to);
      if (words[M.M_VALUE_LENGTH] === -1) fillFromLog(words, records);
      if (this.#scope.jumpsMax === 0) forgetUnread(words);
      sent.add(this.#tables.messages.idOf(words.join(), () => ({ words, to })));
    }
  }

  #intern(draft: Draft): number {
    const { cells, records, durable, held, sent, campaigns, proposals, crashes, jumps, changes, inputs, stop } = draft;
    const used = `${durable} ${campaigns} ${proposals} ${crashes} ${jumps} ${changes} ${inputs} ${stop}`;
    const key = `${this.#fingerprint(cells, campaigns)}|${records.map(textOf).join(';')}|${held.map(textOf).join(';')}|${sent.join()}|${used}`;
    return this.states.idOf(key, () => {
      const { state } = this.#replica;
      return {
        ...{ cells, records, durable, held, sent, campaigns, proposals, crashes, jumps, changes, inputs, stop },
        border: state.nextEpochSlot,
        isLeader: state.role === LEADER,
        canPropose: this.#replica.canPropose,
        nextSlot: state.window.nextSlot,
        commit: state.commitWatermark,
        readIndex: state.role === LEADER && stop === 0 && state.stopSlot < 0 ? this.#replica.readIndex : -1,
        facts: this.#factsOf(records, durable, state.commitWatermark),
        profile: this.#profileOf(state.role, campaigns),
        next: new Map(),
        without: new Map(),
      };
    });
  }

  #fingerprint(cells: Float64Array, campaigns: number): string {
    const isDone = campaigns >= this.#scope.campaigns[this.#index];
    const read = this.#readCells[2 * this.#replica.state.role + (isDone ? 1 : 0)] as Int32Array;
    // A small integer takes one byte, and any other number follows the byte 255.
    const bytes = this.#scratch;
    let end = bytes.writeUInt16LE(read.length);
    for (let i = 0; i < read.length; i++) {
      const value = cells[read[i]];
      const isSmall = Number.isInteger(value) && value >= -1 && value < 254;
      bytes[end++] = isSmall ? value + 1 : 255;
      if (!isSmall) end = bytes.writeDoubleLE(value, end);
    }
    return bytes.toString('latin1', 0, end);
  }

  #profileOf(role: number, campaigns: number): number {
    const promised = this.#replica.state.promisedBallot;
    const mayCampaign = campaigns < this.#scope.campaigns[this.#index];
    const key = `${role} ${promised} ${mayCampaign}`;
    return this.#tables.profiles.idOf(key, () => ({ role, promised, mayCampaign }));
  }

  /** Returns the id of the state without those of its sent messages that can never have an effect again. */
  withoutDead(id: number, profiles: readonly number[]): number {
    const state = this.states.get(id);
    let all = 0;
    for (const profile of profiles) all = all * PROFILES_MAX + profile;
    const known = state.without.get(all);
    if (known !== undefined) return known;
    const mine = this.#tables.profiles.get(state.profile);
    const isAlive = (sentId: number): boolean => {
      const { words, to } = this.#tables.messages.get(sentId);
      return !isDead(words, mine, this.#tables.profiles.get(profiles[to]));
    };
    const sent = state.sent.filter(isAlive);
    let next = id;
    if (sent.length < state.sent.length) {
      this.#load(state.cells, state.stop);
      next = this.#intern({ ...state, sent });
    }
    state.without.set(all, next);
    return next;
  }

  #factsOf(records: readonly Float64Array[], durable: number, commit: number): number {
    const votes = records
      .slice(0, durable)
      .filter((record) => record[O.A_OP] === O.PERSIST_VOTE)
      .map(
        (record) =>
          [record[M.M_BALLOT], record[M.M_SLOT], record[M.M_VALUE_CRC], record[M.M_EPOCH]] as [
            number,
            number,
            number,
            number,
          ],
      );
    const applied = Array.from({ length: commit }, (_, slot) => lastValue(records, slot));
    return this.#tables.facts.idOf(`${this.#index}|${votes.join(';')}|${applied.join()}`, () => ({ votes, applied }));
  }
}

const texts = new WeakMap<Float64Array, string>();

/** An action never changes, and is a part of many states. */
function textOf(action: Float64Array): string {
  let text = texts.get(action);
  if (text === undefined) texts.set(action, (text = action.join()));
  return text;
}
