/**
 * The core's output: actions in the order in which they must be executed, as numbers in one preallocated array.
 * Only `replica/group/driver` reads it; it executes persist → send → commit in exactly this order.
 *
 *   action  | the fields of a message | SEQUENCE | OP | FLAGS |
 *
 * A SEND is the message that leaves, TO naming all receivers. What other actions mean by a field stands with them.
 *
 * @hot
 */
import { assert } from '../base/assert.ts';
import { OUTBOX_ACTIONS_MAX } from '../base/limits.ts';
import type { Epoch, MemberIndex } from '../base/types.ts';
import { M_AUX, M_AUX2, M_EPOCH, M_FROM, M_KIND, M_SEQUENCE, M_TO } from './message.ts';

/** Append a vote for SLOT at BALLOT; FLAGS says where the value is. SEQUENCE: its persist sequence. */
export const PERSIST_VOTE = 1;
/** Append the promise of BALLOT. */
export const PERSIST_PROMISE = 2;
/** Append a chosen value fetched from a peer (the staged value). */
export const PERSIST_LEARNED = 3;
/** Send a message of KIND to the members in TO, once SEQUENCE is durable (0: at once). */
export const SEND = 4;
/** All slots below COMMIT are learned: apply them in order, each once (I15), and each session's commands once (I17). */
export const COMMIT = 5;
/** The role of this replica changed, in BALLOT. */
export const ROLE = 6;
/** The role now: ROLE_* of the status block. */
export const ROLE_NOW = M_AUX;
/** Serial of the last leadership won here. */
export const ROLE_SERIAL = M_AUX2;

/** Append the hard state once more: BALLOT is promised, everything below SLOT is in a published snapshot (S14, S16). */
export const PERSIST_MARK = 7;
/** Append the mark of a new epoch: it begins at SLOT, and BALLOT is promised in it (M14). */
export const PERSIST_EPOCH = 8;

/** PERSIST_VOTE: the value is the staged one. */
export const VALUE_STAGED = 1;
/** PERSIST_VOTE: the value is the one already recorded for the slot. */
export const VALUE_RECORDED = 2;
/** PERSIST_VOTE: the value is a no-op (length 0). */
export const VALUE_NOOP = 3;

export const A_OP = M_SEQUENCE + 1;
/** VALUE_* of a PERSIST_VOTE. */
export const A_FLAGS = M_SEQUENCE + 2;
export const ACTION_FIELDS = M_SEQUENCE + 3;

export class Outbox {
  readonly words: Float64Array;
  /** Who speaks, and in which epoch: every action says so. */
  from: MemberIndex = 0;
  epoch: Epoch = 1;
  #count = 0;

  /** `words`: of another outbox of the thread, each being drained before the next one is filled. */
  constructor(words: Float64Array = new Float64Array(OUTBOX_ACTIONS_MAX * ACTION_FIELDS)) {
    assert(words.length === OUTBOX_ACTIONS_MAX * ACTION_FIELDS, 'an outbox holds what one step may emit');
    this.words = words;
  }

  /** Actions waiting. */
  get count(): number {
    return this.#count;
  }

  /** Index in `words` of action `index`. */
  at(index: number): number {
    assert(index >= 0 && index < this.#count, 'no such action');
    return index * ACTION_FIELDS;
  }

  /** True while `actions` more fit. */
  hasRoom(actions: number): boolean {
    return this.#count + actions <= OUTBOX_ACTIONS_MAX;
  }

  /** Starts an action with all fields 0 but OP, KIND, TO, FROM and EPOCH; returns its index in `words` for the caller to fill. */
  begin(op: number, kind: number, to: number): number {
    assert(this.#count < OUTBOX_ACTIONS_MAX, 'outbox overflow: one step emitted too many actions');
    const base = this.#count * ACTION_FIELDS;
    this.#count += 1;
    const words = this.words;
    for (let i = base; i < base + ACTION_FIELDS; i++) words[i] = 0;
    words[base + A_OP] = op;
    words[base + M_KIND] = kind;
    words[base + M_FROM] = this.from;
    words[base + M_TO] = to;
    words[base + M_EPOCH] = this.epoch;
    return base;
  }

  /** Forgets all actions: they were executed. */
  clear(): void {
    this.#count = 0;
  }
}
