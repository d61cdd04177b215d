/**
 * Visits every reachable state of a group in a scope once, breadth first, and checks it. States are compared exactly, not
 * by hash. reductions.ts lists what keeps their number small. Symmetry is not among it, because ballots order the
 * proposers, so swapping two members changes what can happen.
 */

import { kindName, M_AUX, M_BALLOT, M_FROM, M_KIND, M_SLOT } from '../../../src/paxos/message.ts';
import { Quorums } from '../../../src/paxos/quorum.ts';
import { States } from '../states.ts';
import { Interner } from './interner.ts';
import {
  CAMPAIGN,
  CHANGE,
  CRASH,
  ENTER,
  type Facts,
  INPUT,
  JUMP,
  MemberMachine,
  type MemberState,
  OWN_EVENTS,
  PERSIST,
  PROPOSE,
  type Step,
  type Tables,
} from './member-machine.ts';
import { Network } from './network.ts';
import type { ReplicaClass } from './open-core.ts';
import { judge, type Verdict } from './oracle.ts';
import { ALL_REDUCTIONS, type Reductions } from './reductions.ts';
import { type Scope, usedSlots } from './scopes.ts';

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
  /** The number of states in which a member has applied a no-op that filled a gap, and the command behind it. */
  filledGaps: number;
  /** The number of states in which a follower has committed more than a leader that can still confirm reads. */
  followerAhead: number;
  violation: string;
  trace: string[];
}

export class Explorer {
  readonly #scope: Scope;
  readonly #bounds: Bounds;
  readonly #quorums: Quorums;
  readonly #tables: Tables = { messages: new Interner(), facts: new Interner() };
  readonly #machines: MemberMachine[];
  readonly #network: Network;
  readonly #states: States;
  readonly #next: Int32Array;
  readonly #verdicts = new Map<number, Verdict>();
  readonly #report: Report;

  constructor(replicaClass: ReplicaClass, scope: Scope, bounds: Bounds, reductions: Reductions = ALL_REDUCTIONS) {
    this.#scope = scope;
    this.#bounds = bounds;
    this.#quorums = scope.quorums ?? new Quorums(scope.members);
    const members = Array.from({ length: scope.members }, (_, index) => index);
    this.#machines = members.map((index) => new MemberMachine(replicaClass, scope, index, this.#tables, reductions));
    this.#network = new Network(this.#machines, this.#tables, scope, reductions);
    this.#states = new States(2 * scope.members);
    this.#next = new Int32Array(2 * scope.members);
    const counts = { states: 0, depth: 0, memberStates: 0, transitions: 0, messages: 0, twoLeaders: 0, applied: 0 };
    const chosenStates = new Array<number>(usedSlots(scope) + 1).fill(0);
    this.#report = {
      scope: scope.name,
      ...counts,
      filledGaps: 0,
      followerAhead: 0,
      chosenStates,
      isComplete: false,
      violation: '',
      trace: [],
    };
  }

  run(): Report {
    const report = this.#report;
    const states = this.#states;
    states.add(this.#network.begin(), -1);
    let at = 0;
    for (let levelEnd = 1; at < states.count && at < this.#bounds.statesMax && report.violation === ''; at++) {
      if (at === levelEnd) {
        if (report.depth === this.#bounds.depthMax) break;
        report.depth += 1;
        levelEnd = states.count;
      }
      this.#visit(at);
    }
    report.isComplete = at === states.count && report.violation === '';
    report.states = at;
    report.messages = this.#tables.messages.size;
    for (const machine of this.#machines) {
      report.memberStates += machine.states.size;
      report.transitions += machine.transitions;
    }
    return report;
  }

  /** Returns the outcomes (reductions.ts) of the states that `run` has found, as text that other searches share. */
  outcomes(): Set<string> {
    const texts = this.#machines.map(({ states }) =>
      states.all.map(({ prospects, promised, readIndex, facts }) =>
        JSON.stringify([prospects.role, promised, readIndex, this.#tables.facts.get(facts)]),
      ),
    );
    const outcomes = new Set<string>();
    for (let at = 0; at < this.#states.count; at++) {
      const group = this.#states.at(at);
      outcomes.add(texts.map((ofMember, member) => ofMember[group[member]]).join(' '));
    }
    return outcomes;
  }

  /** Checks the state `at`, and stores its successors. */
  #visit(at: number): void {
    const group = this.#states.at(at);
    const violation = this.#judge(group);
    if (violation !== '') this.#fail(violation, at);
    else
      this.#eachStep(group, (member, event, step) => {
        if (step.violation !== '') this.#fail(step.violation, at, this.#describe(group, member, event));
        else this.#states.add(this.#after(group, member, step), at);
      });
  }

  #eachStep(group: Int32Array, visit: (member: number, event: number, step: Step) => void): void {
    const { members, crashesMax, jumpsMax } = this.#scope;
    let crashes = 0;
    let jumps = 0;
    for (let member = 0; member < members; member++) {
      crashes += this.#network.member(group, member).crashes;
      jumps += this.#network.member(group, member).jumps;
    }
    for (let member = 0; member < members; member++) {
      const inbox = this.#network.inbox(group, member);
      for (let i = -OWN_EVENTS.length; i < inbox.length; i++) {
        const event = i < 0 ? OWN_EVENTS[i + OWN_EVENTS.length] : inbox[i];
        if ((event === CRASH && crashes >= crashesMax) || (event === JUMP && jumps >= jumpsMax)) continue;
        const step = this.#machines[member].after(group[member], event);
        const isIdle = step.next === group[member] && (step.sent.length === 0 || this.#network.isSettled);
        if (step.violation !== '' || (step.next >= 0 && !isIdle)) visit(member, event, step);
      }
    }
  }

  /** Returns the state after a step, which the next call overwrites. */
  #after(group: Int32Array, member: number, step: Step): Int32Array {
    for (let i = 0; i < group.length; i++) this.#next[i] = group[i];
    this.#network.take(this.#next, member, step);
    return this.#next;
  }

  /** Counts a state in the report, and returns what it violates. */
  #judge(group: Int32Array): string {
    const report = this.#report;
    const members = this.#machines.map((_, member) => this.#network.member(group, member));
    let leaders = 0;
    let key = 0;
    for (const { isLeader, commit, facts } of members) {
      if (isLeader) leaders += 1;
      if (commit > 0) report.applied += 1;
      key = key * FACTS_MAX + facts;
    }
    let verdict = this.#verdicts.get(key);
    if (verdict === undefined) {
      if (this.#tables.facts.size > FACTS_MAX) throw new Error('the scope has too many combinations of votes');
      const facts = members.map((state) => this.#tables.facts.get(state.facts));
      this.#verdicts.set(key, (verdict = judge(facts, this.#quorums, this.#scope.next)));
    }
    if (leaders > 1) report.twoLeaders += 1;
    if (members.some(({ facts }) => hasFilledGap(this.#tables.facts.get(facts)))) report.filledGaps += 1;
    report.chosenStates[verdict.chosen] += 1;
    return verdict.violation || (this.#scope.notices === true && leaders > 0 ? this.#judgeReads(members) : '');
  }

  /** If an accept quorum could still confirm a leader's read, that read must wait for every committed slot (S20, S29). */
  #judgeReads(members: readonly MemberState[]): string {
    const highest = Math.max(...members.map(({ commit }) => commit));
    for (const [leader, { commit, readIndex, promised }] of members.entries()) {
      const loyal = members.reduce((mask, other, m) => (other.promised <= promised ? mask | (1 << m) : mask), 0);
      if (readIndex < 0 || !this.#quorums.isAcceptQuorum(loyal)) continue;
      if (readIndex < highest) return `S29: leader ${leader} reads at ${readIndex}, but ${highest} slots are committed`;
      if (commit < highest) this.#report.followerAhead += 1;
    }
    return '';
  }

  /** Reports the first violation, with the steps that lead to the state `last`, and the step that failed there. */
  #fail(violation: string, last: number, ...failedStep: string[]): void {
    if (this.#report.violation !== '') return;
    const trace = failedStep;
    for (let at = last; at > 0; at = this.#states.parents[at]) {
      const [parent, goal] = [this.#states.at(this.#states.parents[at]), this.#states.at(at)];
      let text = '';
      this.#eachStep(parent, (member, event, step) => {
        if (step.next >= 0 && this.#after(parent, member, step).every((id, i) => id === goal[i]))
          text ||= this.#describe(parent, member, event);
      });
      trace.unshift(text);
    }
    this.#report.violation = violation;
    this.#report.trace = trace;
  }

  #describe(group: Int32Array, member: number, event: number): string {
    if (event === INPUT) return `${member} ${this.#machines[member].nextInput(this.#network.member(group, member))}`;
    if (event < 0) return `${member} ${OWN_NAMES.get(event)}`;
    const { words } = this.#tables.messages.get(event);
    const fields = `ballot ${words[M_BALLOT]} slot ${words[M_SLOT]} aux ${words[M_AUX]}`;
    return `${member} receives ${kindName(words[M_KIND])} of ${words[M_FROM]}: ${fields}`;
  }
}

/** The ids of three members' facts fit into one exact number. */
const FACTS_MAX = 2 ** 17;

/** A no-op has the value 0. In the first slot, only a new leader that has found a later vote proposes one. */
const hasFilledGap = ({ applied }: Facts): boolean => applied[0] === 0 && applied[1] > 0;

const OWN_NAMES = new Map([
  [CAMPAIGN, 'campaigns'],
  [PROPOSE, 'proposes'],
  [PERSIST, 'has one more record durable'],
  [CRASH, 'crashes and recovers'],
  [JUMP, 'feels time pass'],
  [CHANGE, 'proposes a stop-sign'],
  [ENTER, 'enters the next epoch'],
]);
