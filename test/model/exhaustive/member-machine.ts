/**
 * Models one member as a finite state machine. A state consists of the replica's fields ("cells"), its log, and the
 * messages that wait for durability. Each step runs once on the real Paxos core, and is checked and cached.
 *
 *   state ── event ──▶ load the cells into the replica ─▶ call ─▶ check invariants ─▶ drain the outbox ─▶ next state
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
import { fillFromLog, lastRecord, lastValue, STOP_VALUES, VALUE_LENGTH } from './effects.ts';
import { Interner } from './interner.ts';
import { INPUTS, type InputName, isBarred } from './node-inputs.ts';
import { trim } from './obsolete-messages.ts';
import { Cells, type ReplicaClass } from './open-core.ts';
import type { Prospects, Reductions } from './reductions.ts';
import { type Scope, usedSlots } from './scopes.ts';
import { StateKeys } from './state-keys.ts';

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
/** A time jump lasts this many ticks, which exceeds every timeout except the election timeout. */
const JUMP_TICKS = 6;
const steady = { range: (min: number) => min, fork: () => steady } as unknown as Prng;

export interface Message {
  words: Float64Array;
  to: number;
}

/** A message that is sent once this many more records are durable. */
type Held = readonly [records: number, message: number];

export interface Step {
  /** The id of the next state, or -1 if the event is impossible or violates something. */
  next: number;
  /** The ids of the messages that the step sends. */
  sent: readonly number[];
  /** True if the step changes nothing, except that it may send messages or hold back more of them. */
  onlySends: boolean;
  violation: string;
}

const IMPOSSIBLE: Step = { next: -1, sent: [], onlySends: false, violation: '' };

export interface MemberState {
  cells: Float64Array;
  records: readonly Float64Array[];
  durable: number;
  held: readonly Held[];
  campaigns: number;
  proposals: number;
  crashes: number;
  jumps: number;
  changes: number;
  inputs: number;
  /** The value of the stop-sign that began this member's epoch, or 0 in the first epoch. */
  stop: number;
  /** An id that is equal for the states that differ only in `held`. */
  core: number;
  border: number;
  isLeader: boolean;
  canPropose: boolean;
  nextSlot: number;
  commit: number;
  promised: number;
  /** The read index of a leader of the first epoch that confirms reads, or else -1. */
  readIndex: number;
  /** The id of this state's `Facts`: the durable votes and applied values that the oracle checks. */
  facts: number;
  /** Equal prospects are the same object. */
  prospects: Prospects;
  /** Caches the step of each event, at the index `event + OWN_EVENTS.length`. */
  steps: (Step | undefined)[];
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
}

type Draft = Pick<
  MemberState,
  | 'cells'
  | 'records'
  | 'durable'
  | 'held'
  | 'campaigns'
  | 'proposals'
  | 'crashes'
  | 'jumps'
  | 'changes'
  | 'inputs'
  | 'stop'
>;

export class MemberMachine {
  readonly states = new Interner<MemberState>();
  readonly #index: number;
  readonly #scope: Scope;
  readonly #tables: Tables;
  readonly #replica: Replica;
  readonly #cells: Cells;
  readonly #keys: StateKeys;
  readonly #reductions: Reductions;
  readonly #cores = new Interner<undefined>();
  readonly #prospects = new Interner<Prospects>();
  readonly #configurations = new Map<number, Configuration>();
  readonly #newborn: Float64Array;
  transitions = 0;

  constructor(replicaClass: ReplicaClass, scope: Scope, index: number, tables: Tables, reductions: Reductions) {
    this.#reductions = reductions;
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
      [ACCEPTOR_WINDOW_SLOTS, usedSlots(scope)],
      [MEMBERS_MAX, scope.members],
    ]);
    this.#cells = new Cells(this.#replica, limits);
    this.#newborn = this.#cells.save();
    this.#keys = new StateKeys(this.#cells, scope, reductions.mergesStates);
  }

  /** Returns the id of the initial state, in which the log is empty. */
  begin(): number {
    const used = { campaigns: 0, proposals: 0, crashes: 0, jumps: 0, changes: 0, inputs: 0, stop: 0 };
    this.#load(this.#newborn, 0);
    return this.#intern({ cells: this.#newborn, records: [], durable: 0, held: [], ...used });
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

  /** Returns the step that `event` causes in the state `id`. */
  after(id: number, event: number): Step {
    const state = this.states.get(id);
    return state.steps[event + OWN_EVENTS.length] ?? this.#firstStep(state, event);
  }

  #firstStep(state: MemberState, event: number): Step {
    let step = IMPOSSIBLE;
    try {
      if (this.#isPossible(state, event)) step = this.#run(state, event);
    } catch (error) {
      this.#replica.outbox.clear();
      step = { ...IMPOSSIBLE, violation: (error as Error).message };
    }
    state.steps[event + OWN_EVENTS.length] = step;
    return step;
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

  #run(state: MemberState, event: number): Step {
    this.transitions += 1;
    this.#load(state.cells, state.stop);
    if (event === CRASH) return { ...IMPOSSIBLE, next: this.#crash(state) };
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
    const sent = this.#drain(draft);
    draft.cells = this.#cells.save();
    const next = this.#intern(draft);
    return { next, sent, onlySends: this.states.get(next).core === state.core, violation: '' };
  }

  #persist(draft: Draft): void {
    const record = draft.records[draft.durable] as Float64Array;
    draft.durable += 1;
    draft.held = draft.held.map(([records, message]) => [records - 1, message]);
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
    this.#replica.recovery.finish(0);
    checkBasic(replicaState);
    const cells = this.#cells.save();
    return this.#intern({ ...state, cells, records, held: [], stop, crashes: state.crashes + 1 });
  }

  /** Moves the outbox's records and messages to `draft`, and returns the messages that may leave now. */
  #drain(draft: Draft): number[] {
    const { outbox, state } = this.#replica;
    const actions = Array.from({ length: outbox.count }, (_, i) =>
      outbox.words.slice(outbox.at(i), outbox.at(i) + O.ACTION_FIELDS),
    );
    outbox.clear();
    const isRecord = (action: Float64Array): boolean => ![O.SEND, O.COMMIT, O.ROLE].includes(action[O.A_OP]);
    draft.records = [...draft.records, ...actions.filter(isRecord)];
    const all = [...draft.held];
    for (const action of actions.filter((one) => one[O.A_OP] === O.SEND)) {
      const wait = action[M.M_SEQUENCE] - state.persistedSequence;
      for (const message of this.#messagesOf(action, draft.records))
        if (!all.some((held) => held[0] === wait && held[1] === message)) all.push([wait, message]);
    }
    draft.held = all.filter(([wait]) => wait > 0).sort((a, b) => a[0] - b[0] || a[1] - b[1]);
    return all.filter(([wait]) => wait <= 0).map(([, message]) => message);
  }

  #messagesOf(action: Float64Array, records: readonly Float64Array[]): number[] {
    const messages: number[] = [];
    for (let to = 0; to < this.#scope.members; to++) {
      if ((action[M.M_TO] & (1 << to)) === 0) continue;
      const words = toMessage(action, to);
      if (words[M.M_VALUE_LENGTH] === -1) fillFromLog(words, records);
      if (this.#reductions.dropsMessages && !trim(words, this.#scope)) continue;
      messages.push(this.#tables.messages.idOf(words.join(), () => ({ words, to })));
    }
    return messages;
  }

  /** Returns the id of a state. Its cells must be loaded. */
  #intern(draft: Draft): number {
    const { cells, records, durable, held, campaigns, proposals, crashes, jumps, changes, inputs, stop } = draft;
    const { state } = this.#replica;
    const prospects = this.#prospectsOf(draft);
    const facts = this.#factsOf(records, durable, state.commitWatermark);
    const values = Array.from(
      { length: usedSlots(this.#scope) },
      (_, slot) => lastRecord(records, slot)?.[M.M_VALUE_CRC],
    );
    const used = [campaigns, proposals, crashes, jumps, changes, inputs, stop, facts, +prospects.mayFetch];
    const log = this.#keys.ofLog(records, durable, prospects);
    const key = `${used}|${values}|${log}|${this.#keys.ofCells(cells, state.persistedSequence, prospects)}`;
    const core = this.#cores.idOf(key, () => undefined);
    return this.states.idOf(`${core}|${held}`, () => ({
      cells,
      records,
      durable,
      held,
      campaigns,
      proposals,
      crashes,
      jumps,
      changes,
      inputs,
      stop,
      core,
      border: state.nextEpochSlot,
      isLeader: state.role === LEADER,
      canPropose: this.#replica.canPropose,
      nextSlot: state.window.nextSlot,
      commit: state.commitWatermark,
      promised: state.promisedBallot,
      readIndex: state.role === LEADER && stop === 0 && state.stopSlot < 0 ? this.#replica.readIndex : -1,
      facts,
      prospects,
      steps: [],
    }));
  }

  #prospectsOf({ records, durable, campaigns, crashes, jumps }: Draft): Prospects {
    const [scope, self] = [this.#scope, this.#index];
    const { role, promisedBallot } = this.#replica.state;
    const mayCrash = crashes < scope.crashes[self];
    const durableBallots = records.slice(0, durable).map((record) => record[M.M_BALLOT]);
    const promised = mayCrash ? Math.max(0, ...durableBallots) : promisedBallot;
    // A tick starts a campaign that was postponed, and an unverified member can ask a leader for another one.
    const mayCampaign =
      campaigns < scope.campaigns[self] || jumps < scope.jumps[self] || scope.unverified !== undefined;
    const isFetching = (this.#replica.catchUp as unknown as { _askTick: number })._askTick >= 0;
    const mayFetch = mayCampaign || isFetching || role === CANDIDATE || (role === LEADER && scope.notices === true);
    const prospects = { role, promised, mayCampaign, mayCrash, mayFetch };
    return this.#prospects.get(this.#prospects.idOf(Object.values(prospects).join(), () => prospects));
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
      )
      .sort();
    const applied = Array.from({ length: commit }, (_, slot) => lastValue(records, slot));
    return this.#tables.facts.idOf(`${this.#index}|${votes.join(';')}|${applied.join()}`, () => ({ votes, applied }));
  }
}
