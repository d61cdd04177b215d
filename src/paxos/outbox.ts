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

/**
 * An action that appends a vote for SLOT at BALLOT to the WAL. SEQUENCE is the record's serial number, and FLAGS (a
 * VALUE_* constant) says where to find the value's bytes.
 */
export const PERSIST_VOTE = 1;
/** An action that appends a record to the WAL saying that this replica has promised BALLOT. */
export const PERSIST_PROMISE = 2;
/**
 * An action that appends a chosen value, fetched from a peer, to the WAL. The driver already holds the value's bytes.
 */
export const PERSIST_LEARNED = 3;
/**
 * An action that sends a message of KIND to the members in the mask TO, once the WAL record numbered SEQUENCE is
 * durable. If SEQUENCE is 0, the message is sent at once.
 */
export const SEND = 4;
/**
 * An action that reports that all slots below the COMMIT field are chosen. The driver must apply each of these slots
 * once and in order (rule I15), and skip duplicate commands of a client session (rule I17).
 */
export const COMMIT = 5;
/**
 * An action that reports that this replica has become follower, candidate or leader. BALLOT is the ballot of its last
 * campaign.
 */
export const ROLE = 6;
/** The field of a ROLE action that holds the new role: FOLLOWER, CANDIDATE or LEADER. */
export const ROLE_NOW = M_AUX;
/** The field of a ROLE action that counts how many times this replica has become leader. */
export const ROLE_SERIAL = M_AUX2;

/**
 * An action that appends a WAL record repeating the replica's hard state, so that older records can be deleted. The
 * record says that BALLOT is promised and that a durable snapshot covers all slots below SLOT (rules S14, S16).
 */
export const PERSIST_MARK = 7;
/**
 * An action that appends a WAL record saying that a new epoch (membership configuration) begins at SLOT, and that
 * BALLOT is still promised (rule M14).
 */
export const PERSIST_EPOCH = 8;

/**
 * In a PERSIST_VOTE action, says that the value is new: the driver has just put its bytes in place, from a received
 * message or a new proposal.
 */
export const VALUE_STAGED = 1;
/** In a PERSIST_VOTE action, says that the value's bytes are already in an earlier WAL record for the same slot. */
export const VALUE_RECORDED = 2;
/** In a PERSIST_VOTE action, says that the value is a no-op, which has no bytes. */
export const VALUE_NOOP = 3;

export const A_OP = M_SEQUENCE + 1;
/** The field of a PERSIST_VOTE action that says where to find the value's bytes: one of the VALUE_* constants. */
export const A_FLAGS = M_SEQUENCE + 2;
export const ACTION_FIELDS = M_SEQUENCE + 3;

export class Outbox {
  readonly words: Float64Array;
  /** The sender and epoch that `begin` writes into every action. */
  from: MemberIndex = 0;
  epoch: Epoch = 1;
  #count = 0;

  /**
   * Outboxes on the same thread may share one `words` array, provided that each outbox is emptied before another is
   * filled.
   */
  constructor(words: Float64Array = new Float64Array(OUTBOX_ACTIONS_MAX * ACTION_FIELDS)) {
    assert(
      words.length === OUTBOX_ACTIONS_MAX * ACTION_FIELDS,
      'the outbox must hold all actions that one step can emit',
    );
    this.words = words;
  }

  /** The number of pending actions. */
  get count(): number {
    return this.#count;
  }

  /** Returns the offset of an action in `words`. */
  at(index: number): number {
    assert(index >= 0 && index < this.#count, 'the action index must be inside the outbox');
    return index * ACTION_FIELDS;
  }

  /** Returns true if this many more actions fit. */
  hasRoom(actions: number): boolean {
    return this.#count + actions <= OUTBOX_ACTIONS_MAX;
  }

  /** Appends an action and returns its offset in `words`. All fields except OP, KIND, TO, FROM and EPOCH are 0. */
  begin(op: number, kind: number, to: number): number {
    assert(this.#count < OUTBOX_ACTIONS_MAX, 'the actions of one step must not overflow the outbox');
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
