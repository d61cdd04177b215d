/**
 * Visits every reachable state of a group in a bounded scenario once, breadth first, and checks it. Visited states are
 * stored in one array, the arena, and are found through an open-addressing hash table.
 *
 *   arena   | one state id per member | parent | event | member |  …
 *
 * States are compared exactly, not by hash. There is no symmetry reduction, because ballots order the proposers, so
 * swapping two members changes what can happen. To save work, each transition of a member is computed once and cached.
 */

import { kindName, M_AUX, M_BALLOT, M_FROM, M_KIND, M_SLOT } from '../../../src/paxos/message.ts';
import { Quorums } from '../../../src/paxos/quorum.ts';
import { Interner } from './interner.ts';
import {
  CAMPAIGN,
  CHANGE,
  CRASH,
  ENTER,
  INPUT,
  JUMP,
  MemberMachine,
  OWN_EVENTS,
  PERSIST,
  PROPOSE,
  type Tables,
} from './member-machine.ts';
import type { ReplicaClass } from './open-core.ts';
import { judge, type Verdict } from './oracle.ts';
import type { Scope } from './scopes.ts';

export interface Bounds {
  statesMax: number;
  depthMax: number;
}

export interface Report {
  scope: string;
  states: number;
  /** The number of steps from the initial state to the last state visited. */
  depth: number;
  /** True if every state of the scenario was visited. */
  isComplete: boolean;
  memberStates: number;
  /** The number of calls into the real Paxos core. */
  transitions: number;
  messages: number;
  /** `chosenStates[n]` counts the states with n chosen slots, and `twoLeaders` the states in which two members lead. */
  chosenStates: number[];
  twoLeaders: number;
  applied: number;
  /** The number of states in which a follower has committed more than a leader that can still confirm reads. */
  followerAhead: number;
  violation: string;
  trace: string[];
}

const EMPTY = -1;

export class Explorer {
  readonly #scope: Scope;
  readonly #bounds: Bounds;
  readonly #quorums: Quorums;
  readonly #tables: Tables;
  readonly #machines: MemberMachine[];
  readonly #width: number;
  #arena: Int32Array;
  #table: Int32Array;
  #count = 0;
  readonly #verdicts = new Map<string, Verdict>();
  readonly #report: Report;

  constructor(replicaClass: ReplicaClass, scope: Scope, bounds: Bounds) {
    this.#scope = scope;
    this.#bounds = bounds;
    this.#quorums = scope.quorums ?? new Quorums(scope.members);
    this.#tables = { messages: new Interner(), facts: new Interner(), profiles: new Interner() };
    const members = Array.from({ length: scope.members }, (_, index) => index);
    this.#machines = members.map((index) => new MemberMachine(replicaClass, scope, index, this.#tables));
    this.#width = scope.members + 3;
    this.#table = new Int32Array(4096).fill(EMPTY);
    this.#arena = new Int32Array(this.#arenaLength());
    const counts = { states: 0, depth: 0, memberStates: 0, transitions: 0, messages: 0, twoLeaders: 0, applied: 0 };
    const chosenStates = new Array<number>(scope.slots + 1).fill(0);
    this.#report = {
      scope: scope.name,
      ...counts,
      followerAhead: 0,
      chosenStates,
      isComplete: false,
      violation: '',
      trace: [],
    };
  }

  run(): Report {
    const report = this.#report;
    this.#visit(
      this.#machines.map((machine) => machine.begin()),
      -1,
      0,
      0,
    );
    let levelEnd = this.#count;
    let at = 0;
    for (; at < this.#count && report.violation === ''; at++) {
      if (at === levelEnd) {
        report.depth += 1;
        levelEnd = this.#count;
        if (report.depth >= this.#bounds.depthMax) break;
      }
      if (this.#count >= this.#bounds.statesMax) break;
      this.#expand(at);
    }
    report.isComplete = at === this.#count && report.violation === '';
    report.states = this.#count;
    report.messages = this.#tables.messages.size;
    for (const machine of this.#machines) {
      report.memberStates += machine.states.size;
      report.transitions += machine.transitions;
    }
    return report;
  }

  /** Visits every successor of state `at`. */
  #expand(at: number): void {
    const members = this.#machines.length;
    const ids = Array.from(this.#arena.subarray(at * this.#width, at * this.#width + members));
    const states = ids.map((id, index) => (this.#machines[index] as MemberMachine).states.get(id));
    let crashes = 0;
    let jumps = 0;
    for (const state of states) {
      crashes += state.crashes;
      jumps += state.jumps;
    }
    for (let member = 0; member < members; member++) {
      for (const event of OWN_EVENTS) {
        if (event === CRASH && crashes >= this.#scope.crashesMax) continue;
        if (event === JUMP && jumps >= this.#scope.jumpsMax) continue;
        this.#take(at, ids, member, event);
      }
      for (let from = 0; from < members; from++) {
        if (from === member) continue;
        for (const message of states[from]?.sent ?? []) {
          if (this.#tables.messages.get(message).to === member) this.#take(at, ids, member, message);
        }
      }
    }
  }

  #take(at: number, ids: number[], member: number, event: number): void {
    if (this.#report.violation !== '') return;
    const before = ids[member];
    try {
      const next = (this.#machines[member] as MemberMachine).after(before, event);
      if (next === -1 || next === before) return;
      ids[member] = next;
      this.#visit(this.#withoutDead(ids), at, event, member);
    } catch (error) {
      this.#fail((error as Error).message, at, event, member);
    }
    ids[member] = before;
  }

  /** Returns the members' states without the messages that can never have an effect again. */
  #withoutDead(ids: readonly number[]): number[] {
    const profiles = ids.map((id, index) => (this.#machines[index] as MemberMachine).states.get(id).profile);
    return ids.map((id, index) => (this.#machines[index] as MemberMachine).withoutDead(id, profiles));
  }

  /** Records and checks a state, unless it has been visited before. */
  #visit(ids: readonly number[], parent: number, event: number, member: number): void {
    if (this.#count * 2 >= this.#table.length) this.#grow();
    let place = this.#placeOf(ids);
    while (this.#table[place] !== EMPTY) {
      if (this.#isAt(this.#table[place], ids)) return;
      place = (place + 1) & (this.#table.length - 1);
    }
    this.#table[place] = this.#count;
    const base = this.#count * this.#width;
    for (let i = 0; i < ids.length; i++) this.#arena[base + i] = ids[i];
    this.#arena[base + ids.length] = parent;
    this.#arena[base + ids.length + 1] = event;
    this.#arena[base + ids.length + 2] = member;
    this.#count += 1;
    this.#judge(ids, parent, event, member);
  }

  #judge(ids: readonly number[], parent: number, event: number, member: number): void {
    const report = this.#report;
    let leaders = 0;
    let key = '';
    const facts: number[] = [];
    for (let i = 0; i < ids.length; i++) {
      const state = (this.#machines[i] as MemberMachine).states.get(ids[i]);
      if (state.isLeader) leaders += 1;
      if (state.commit > 0) report.applied += 1;
      key += `${state.facts} `;
      facts.push(state.facts);
    }
    if (leaders > 1) report.twoLeaders += 1;
    let verdict = this.#verdicts.get(key);
    if (verdict === undefined) {
      verdict = judge(
        facts.map((id) => this.#tables.facts.get(id)),
        this.#quorums,
        this.#scope.next,
      );
      this.#verdicts.set(key, verdict);
    }
    const violation = verdict.violation || (this.#scope.notices === true && leaders > 0 ? this.#judgeReads(ids) : '');
    if (violation !== '') this.#fail(violation, parent, event, member);
    else report.chosenStates[verdict.chosen] = report.chosenStates[verdict.chosen] + 1;
  }

  /** If an accept quorum could still confirm a leader's read, that read must wait for every committed slot (S20, S29). */
  #judgeReads(ids: readonly number[]): string {
    const states = ids.map((id, index) => this.#machines[index].states.get(id));
    const promises = states.map(({ profile }) => this.#tables.profiles.get(profile).promised);
    const highest = Math.max(...states.map(({ commit }) => commit));
    for (const [leader, { commit, readIndex }] of states.entries()) {
      const loyal = promises.reduce((mask, promised, m) => (promised <= promises[leader] ? mask | (1 << m) : mask), 0);
      if (readIndex < 0 || !this.#quorums.isAcceptQuorum(loyal)) continue;
      if (readIndex < highest) return `S29: leader ${leader} reads at ${readIndex}, but ${highest} slots are committed`;
      if (commit < highest) this.#report.followerAhead += 1;
    }
    return '';
  }

  #placeOf(ids: readonly number[]): number {
    let hash = 0;
    for (const id of ids) hash = Math.imul(hash ^ id, 0x9e3779b1) ^ (hash >>> 15);
    return (hash ^ (hash >>> 13)) & (this.#table.length - 1);
  }

  #isAt(state: number, ids: readonly number[]): boolean {
    const base = state * this.#width;
    for (let i = 0; i < ids.length; i++) if (this.#arena[base + i] !== ids[i]) return false;
    return true;
  }

  /**
   * Returns the arena length for as many states as fill half of the hash table. That load limit keeps lookups short.
   */
  #arenaLength(): number {
    return (this.#table.length / 2 + 1) * this.#width;
  }

  #grow(): void {
    this.#table = new Int32Array(this.#table.length * 4).fill(EMPTY);
    const arena = new Int32Array(this.#arenaLength());
    arena.set(this.#arena.subarray(0, this.#count * this.#width));
    this.#arena = arena;
    for (let state = 0; state < this.#count; state++) {
      const ids = Array.from(arena.subarray(state * this.#width, state * this.#width + this.#machines.length));
      let place = this.#placeOf(ids);
      while (this.#table[place] !== EMPTY) place = (place + 1) & (this.#table.length - 1);
      this.#table[place] = state;
    }
  }

  /** Reports a violation, with the steps that lead to it from the initial state. */
  #fail(violation: string, parent: number, event: number, member: number): void {
    const trace = [this.#describe(parent, event, member)];
    const members = this.#machines.length;
    for (let at = parent; at > 0; at = this.#arena[at * this.#width + members]) {
      const base = at * this.#width + members;
      trace.push(this.#describe(this.#arena[base], this.#arena[base + 1], this.#arena[base + 2]));
    }
    this.#report.violation = violation;
    this.#report.trace = trace.reverse();
  }

  #describe(parent: number, event: number, member: number): string {
    if (event === INPUT) {
      const machine = this.#machines[member];
      return `${member} ${machine.nextInput(machine.states.get(this.#arena[parent * this.#width + member]))}`;
    }
    if (event < 0) return `${member} ${OWN_NAMES.get(event)}`;
    const { words } = this.#tables.messages.get(event);
    const fields = `ballot ${words[M_BALLOT]} slot ${words[M_SLOT]} aux ${words[M_AUX]}`;
    return `${member} receives ${kindName(words[M_KIND])} of ${words[M_FROM]}: ${fields}`;
  }
}

const OWN_NAMES = new Map([
  [CAMPAIGN, 'campaigns'],
  [PROPOSE, 'proposes'],
  [PERSIST, 'has one more record durable'],
  [CRASH, 'crashes and recovers'],
  [JUMP, 'feels time pass'],
  [CHANGE, 'proposes a stop-sign'],
  [ENTER, 'enters the next epoch'],
]);
