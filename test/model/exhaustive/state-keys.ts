/**
 * Decides which states of a member are the same, by giving them the same key. The reduction leaves three things out:
 *
 * - Fields that nothing reads before it overwrites them, given what the member can still do. They are listed below.
 * - The order of the durable records, and those that are superseded, once the member cannot crash any more. Only
 *   recovery reads them. The durable votes and the last value of each slot remain.
 * - The origin of the persist sequences. The core only increments and compares them, and treats all durable ones alike,
 *   so each is counted from the last durable one.
 *
 * It is sound because two states with one key then have the same outcome, send the same messages for each event, and
 * again reach states with one key.
 */
import * as M from '../../../src/paxos/message.ts';
import { A_OP } from '../../../src/paxos/outbox.ts';
import { FOLLOWER, LEADER } from '../../../src/paxos/replica-state.ts';
import type { Cells } from './open-core.ts';
import type { Prospects } from './reductions.ts';
import type { Scope } from './scopes.ts';

/** Classes and fields that only ticks, reads and transfers depend on. */
const UNREAD_WITHOUT_TIME = [
  ...['LeaderHeartbeat', 'Lease', 'Election', 'Rejoin', 'Quiescence', 'Retransmitter', 'RetryTimeout', 'Transfer'],
  ...['leaderHint', 'sentTick', 'resendTo', '_heardTick', 'timeoutFactor', 'graceTicks', 'releasedBallot'],
  // The flow control of fetches allows more slots than a scope has.
  ...['FetchWindow', 'FetchPace'],
];
/** The next campaign or leadership resets these. */
const UNREAD_BY_FOLLOWER = [
  ...['Proposer', 'PromiseTracker', 'VoteNotices', 'Retransmitter', 'Transfer', 'noticeMembers'],
  ...['proposal', 'acceptedMembers', 'sentTick', 'resendTo'],
  ...['reportedBallot', 'reportedLength', 'reportedCrc', 'reportedHolders', 'reportedMembers'],
];
const UNREAD_BY_LEADER = ['PromiseTracker', 'reportedMembers'];
const UNREAD_WITHOUT_CAMPAIGN = ['seenBallot'];
const UNREAD_WITHOUT_FETCH = ['CatchUp', 'FetchWindow', 'FetchPace'];
const SEQUENCES = ['lastSequence', 'persistedSequence', 'promiseSequence', 'voteSequence'];
/** The fields of a record that matter if it is never recovered. */
const VOTE_FIELDS = [A_OP, M.M_EPOCH, M.M_BALLOT, M.M_SLOT, M.M_VALUE_CRC];

export class StateKeys {
  readonly #cells: Cells;
  readonly #scope: Scope;
  readonly #isReduced: boolean;
  readonly #sequences: Int32Array;
  readonly #readCells = new Map<string, Int32Array>();
  readonly #bytes: Buffer;

  constructor(cells: Cells, scope: Scope, isReduced: boolean) {
    this.#cells = cells;
    this.#scope = scope;
    this.#isReduced = isReduced;
    this.#sequences = cells.indexesOf((names) => names.some((name) => SEQUENCES.includes(name)));
    this.#bytes = Buffer.alloc(9 * cells.count);
  }

  /** Returns the key of a replica's saved fields. `persisted` is its last durable sequence. */
  ofCells(cells: Float64Array, persisted: number, prospects: Prospects): string {
    const read = this.#read(prospects);
    const bytes = this.#bytes;
    let end = 0;
    // A small integer takes one byte, and any other number follows the byte 255.
    for (let i = 0; i < read.length; i++) {
      const value = cells[read[i]];
      const isSmall = Number.isInteger(value) && value >= -1 && value < 254;
      bytes[end++] = isSmall ? value + 1 : 255;
      if (!isSmall) end = bytes.writeDoubleLE(value, end);
    }
    const origin = this.#isReduced && !prospects.mayCrash ? persisted : 0;
    for (const index of this.#sequences) bytes[end++] = Math.max(0, cells[index] - origin);
    return bytes.toString('latin1', 0, end);
  }

  /** Returns the key of a log, apart from its durable votes and last values. */
  ofLog(records: readonly Float64Array[], durable: number, { mayCrash }: Prospects): string {
    if (!this.#isReduced || mayCrash) return `${durable}:${records.map(textOf).join(';')}`;
    const pending = records.slice(durable);
    return pending.map((record) => VOTE_FIELDS.map((field) => record[field]).join()).join(';');
  }

  #read({ role, mayCampaign, mayFetch }: Prospects): Int32Array {
    const key = `${role} ${mayCampaign} ${mayFetch}`;
    let read = this.#readCells.get(key);
    if (read !== undefined) return read;
    const unread = [
      ...(this.#scope.jumpsMax === 0 ? UNREAD_WITHOUT_TIME : []),
      ...(role === FOLLOWER ? UNREAD_BY_FOLLOWER : role === LEADER ? UNREAD_BY_LEADER : []),
      ...(mayCampaign ? [] : UNREAD_WITHOUT_CAMPAIGN),
      ...(mayFetch ? [] : UNREAD_WITHOUT_FETCH),
    ];
    const omitted = [...SEQUENCES, ...(this.#isReduced ? unread : [])];
    read = this.#cells.indexesOf((names) => !names.some((name) => omitted.includes(name)));
    this.#readCells.set(key, read);
    return read;
  }
}

const texts = new WeakMap<Float64Array, string>();

/** A record never changes, and is a part of many states. */
function textOf(record: Float64Array): string {
  let text = texts.get(record);
  if (text === undefined) texts.set(record, (text = record.join()));
  return text;
}
