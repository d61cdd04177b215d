/**
 * The network of a search, and the steps of the whole group. A group's state is one state id per member, followed by one
 * inbox id per member. An inbox holds every message that was sent to its member. Delivery does not remove a message, so
 * each may arrive at any time, any number of times, or never.
 */
import { M_FROM } from '../../../src/paxos/message.ts';
import { Interner } from './interner.ts';
import type { MemberMachine, MemberState, Step, Tables } from './member-machine.ts';
import { isObsolete } from './obsolete-messages.ts';
import type { Reductions } from './reductions.ts';
import type { Scope } from './scopes.ts';

interface Inbox {
  /** Message ids, in ascending order. */
  messages: readonly number[];
  /** Cache the id of this inbox with one more message, and with one less. */
  plus: Map<number, number>;
  minus: Map<number, number>;
}

export class Network {
  readonly #machines: readonly MemberMachine[];
  readonly #tables: Tables;
  readonly #scope: Scope;
  readonly #reductions: Reductions;
  readonly #inboxes = new Interner<Inbox>();
  /** The mask of the members whose state or inbox has changed since `settle` last looked at them. */
  #unsettled = 0;

  constructor(machines: readonly MemberMachine[], tables: Tables, scope: Scope, reductions: Reductions) {
    this.#machines = machines;
    this.#tables = tables;
    this.#scope = scope;
    this.#reductions = reductions;
  }

  begin(): Int32Array {
    const empty = this.#inboxOf([]);
    return Int32Array.from([...this.#machines.map((machine) => machine.begin()), ...this.#machines.map(() => empty)]);
  }

  /** True if every state has already sent what its steps that only send would add. */
  get isSettled(): boolean {
    return this.#reductions.answersAtOnce;
  }

  member(group: Int32Array, member: number): MemberState {
    return this.#machines[member].states.get(group[member]);
  }

  inbox(group: Int32Array, member: number): readonly number[] {
    return this.#inboxes.get(group[this.#machines.length + member]).messages;
  }

  /** Changes `group` to the state after a step of `member`. */
  take(group: Int32Array, member: number, step: Step): void {
    const { prospects } = this.member(group, member);
    this.#apply(group, member, step);
    this.#unsettled |= 1 << member;
    if (this.#reductions.dropsMessages && this.member(group, member).prospects !== prospects) this.#dropObsolete(group);
    if (this.#reductions.answersAtOnce) this.#settle(group);
  }

  /**
   * Takes every step that only adds messages, sent or held back, such as a REJECT or the response to a FETCH. This is
   * sound because no message has to be delivered: the state with more messages has the same outcome, and allows every
   * step that the other allows. A trace does not show these steps.
   */
  #settle(group: Int32Array): void {
    while (this.#unsettled !== 0) {
      const member = 31 - Math.clz32(this.#unsettled);
      this.#unsettled &= ~(1 << member);
      for (const message of this.inbox(group, member)) {
        const step = this.#machines[member].after(group[member], message);
        if (step.onlySends) this.#apply(group, member, step);
      }
    }
  }

  #apply(group: Int32Array, member: number, step: Step): void {
    group[member] = step.next;
    for (const message of step.sent) {
      if (this.#reductions.dropsMessages && this.#isObsolete(group, message)) continue;
      const { to } = this.#tables.messages.get(message);
      const at = this.#machines.length + to;
      const before = group[at];
      group[at] = this.#plus(before, message);
      if (group[at] !== before) this.#unsettled |= 1 << to;
    }
  }

  #dropObsolete(group: Int32Array): void {
    for (let member = 0; member < this.#machines.length; member++) {
      const at = this.#machines.length + member;
      for (const message of this.inbox(group, member))
        if (this.#isObsolete(group, message)) group[at] = this.#minus(group[at], message);
    }
  }

  #isObsolete(group: Int32Array, message: number): boolean {
    const { words, to } = this.#tables.messages.get(message);
    const sender = this.member(group, words[M_FROM]);
    return isObsolete(words, sender.prospects, this.member(group, to).prospects, this.#scope);
  }

  #plus(id: number, message: number): number {
    const { messages, plus } = this.#inboxes.get(id);
    let next = plus.get(message);
    if (next === undefined) {
      next = messages.includes(message) ? id : this.#inboxOf([...messages, message].sort((a, b) => a - b));
      plus.set(message, next);
    }
    return next;
  }

  #minus(id: number, message: number): number {
    const { messages, minus } = this.#inboxes.get(id);
    let next = minus.get(message);
    if (next === undefined) minus.set(message, (next = this.#inboxOf(messages.filter((other) => other !== message))));
    return next;
  }

  #inboxOf(messages: readonly number[]): number {
    return this.#inboxes.idOf(messages.join(), () => ({ messages, plus: new Map(), minus: new Map() }));
  }
}
