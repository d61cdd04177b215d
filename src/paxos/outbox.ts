/**
 * The core's output: a list of actions, stored as numbers in one preallocated array. Only replica/group/driver reads
 * it, and executes the actions in order.
 *
 *   action  | the fields of a message | SEQUENCE | OP | FLAGS |
 *
 * A SEND action is the message itself, with the mask of its receivers in TO. The constants below describe the other
 * actions.
 * @hot
 */
import { assert } from '../base/assert.ts';
import { OUTBOX_ACTIONS_MAX } from '../base/limits.ts';
import type { Epoch, MemberIndex } from '../base/types.ts';
import { M_AUX, M_AUX2, M_EPOCH, M_FROM, M_KIND, M_SEQUENCE, M_TO } from './message.ts';

/** Append a vote for SLOT at BALLOT, with persist sequence SEQUENCE. FLAGS says where the value is. */
export const PERSIST_VOTE = 1;
/** Append the promise of BALLOT. */
export const PERSIST_PROMISE = 2;
/** Append a chosen value that was fetched from a peer to the WAL. The driver has already staged the value's bytes. */
export const PERSIST_LEARNED = 3;
/** Send a message of KIND to the members in TO, once SEQUENCE is durable. With SEQUENCE 0, send it at once. */
export const SEND = 4;
/**
 * All slots below COMMIT are chosen. Apply each of them once and in order (I15), and each session's commands once
 * (I17).
 */
export const COMMIT = 5;
/** This replica's role has changed. BALLOT is that of its last campaign. */
export const ROLE = 6;
/** The field of a ROLE action that holds the new role: one of the ROLE_* constants of the status block. */
export const ROLE_NOW = M_AUX;
/** The serial number of this replica's last leadership. */
export const ROLE_SERIAL = M_AUX2;

/**
 * Append a record that repeats the durable state, so that older records can be deleted: BALLOT is promised, and all
 * slots below SLOT are in a published snapshot (rules S14, S16).
 */
export const PERSIST_MARK = 7;
/** Append the start of a new epoch, which begins at SLOT with BALLOT promised (M14). */
export const PERSIST_EPOCH = 8;

/**
 * A source for PERSIST_VOTE: the value is the bytes that the driver staged before this step, from a received message or
 * a new proposal.
 */
export const VALUE_STAGED = 1;
/** A source for PERSIST_VOTE: the value is already in an earlier WAL record for the same slot. */
export const VALUE_RECORDED = 2;
/** PERSIST_VOTE: the value is a no-op (length 0). */
export const VALUE_NOOP = 3;

export const A_OP = M_SEQUENCE + 1;
/** The source of a PERSIST_VOTE's value: one of the VALUE_* constants. */
export const A_FLAGS = M_SEQUENCE + 2;
export const ACTION_FIELDS = M_SEQUENCE + 3;

export class Outbox {
  readonly words: Float64Array;
  /** The sender and epoch that `begin` writes into every action. */
  from: MemberIndex = 0;
  epoch: Epoch = 1;
  #count = 0;

  /** Outboxes of one thread may share `words`, provided that each is drained before the next is filled. */
  constructor(words: Float64Array = new Float64Array(OUTBOX_ACTIONS_MAX * ACTION_FIELDS)) {
    assert(words.length === OUTBOX_ACTIONS_MAX * ACTION_FIELDS, 'an outbox holds what one step may emit');
    this.words = words;
  }

  /** The number of pending actions. */
  get count(): number {
    return this.#count;
  }

  /** Returns the offset of an action in `words`. */
  at(index: number): number {
    assert(index >= 0 && index < this.#count, 'no such action');
    return index * ACTION_FIELDS;
  }

  /** Returns true if this many more actions fit. */
  hasRoom(actions: number): boolean {
    return this.#count + actions <= OUTBOX_ACTIONS_MAX;
  }

  /** Appends an action and returns its offset in `words`. All fields except OP, KIND, TO, FROM and EPOCH are 0. */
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

  /** Removes all actions after they have been executed. */
  clear(): void {
    this.#count = 0;
  }
}
