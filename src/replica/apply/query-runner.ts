/**
 * Runs queries on a group's state machine, and holds the last answer.
 * @hot
 */

import { assert } from '../../base/assert.ts';
import { heartbeat } from '../../base/heartbeat.ts';
import { emptyCommand, emptyReply, isLength, type ReplyMemory } from '../../machine/command-batch.ts';
import type { HostedCommand, HostedMachine, HostedReply } from '../../machine/hosted-machine.ts';
import { PartitionUnpacking } from '../../machine/hosting/unpacking-guard.ts';
import { REPLY_OK, REPLY_QUERY_FAILED, REPLY_TOO_LARGE, REPLY_UNPACKING } from '../../rings/layout.ts';
import { isUsageQuery } from '../../wire/kv/usage-protocol.ts';
import { KeyUsage } from './key-usage.ts';
import type { MachineVersion } from './machine-version.ts';
import type { PagedCalls, QueryCaller } from './paged-calls.ts';
import type { ApplyPhase } from './phase.ts';
import { encodeMessage } from './query-error.ts';
import type { StateScanner } from './state-scanner.ts';

/** The parts of the applier that a query reads. */
export interface QueriedState {
  readonly phase: ApplyPhase;
  readonly version: MachineVersion;
  readonly scanner: StateScanner | undefined;
  readonly paged?: PagedCalls | undefined;
}

export class QueryRunner {
  /** The length and the status of the last answer. */
  length = 0;
  status = REPLY_OK;
  /** True if the last query has no answer, because it has to wait for the disk. Its caller must run it again. */
  isInterrupted = false;
  /** True if queries may run a user's code, which can take any time or end the thread. */
  readonly hasUserCode: boolean;
  readonly usage: KeyUsage;
  readonly #machine: HostedMachine;
  readonly #state: QueriedState;
  readonly #logTime: Float64Array;
  readonly #query: HostedCommand = emptyCommand();
  readonly #reply: HostedReply;

  /** `logTime[0]` is the group's current log time. */
  constructor(machine: HostedMachine, state: QueriedState, logTime: Float64Array, memory: ReplyMemory) {
    this.hasUserCode = machine.user !== undefined;
    this.usage = new KeyUsage(machine);
    this.#machine = machine;
    this.#state = state;
    this.#logTime = logTime;
    this.#reply = emptyReply(memory.answer);
  }

  /** The buffer that holds the last answer in its first `length` bytes. */
  get bytes(): Uint8Array {
    return this.#reply.bytes;
  }

  /**
   * Runs the query of `length` bytes at `offset` on the state machine. The reply may have at most `room` bytes, and is
   * left in `bytes`. No restore may be in progress (V6). With a `caller`, the query may be interrupted.
   */
  run(bytes: Uint8Array, words: Int32Array, offset: number, length: number, room: number, caller?: QueryCaller): void {
    const { phase, scanner, version, paged } = this.#state;
    assert(phase !== 'restoring', 'V6: a query must not run during a restore');
    heartbeat.beat();
    if (scanner !== undefined) scanner.isRead = true;
    const query = this.#query;
    query.bytes = bytes;
    query.words = words;
    query.offset = offset;
    query.length = length;
    query.version = version.visibleVersion;
    query.rules = version.rules;
    query.logTimeMs = this.#logTime[0];
    const reply = this.#reply;
    reply.capacity = room < reply.bytes.length ? room : reply.bytes.length;
    this.isInterrupted = false;
    if (caller !== undefined && paged?.pager.hasCold === true) this.#attempt(paged, caller);
    else this.#answer();
    paged?.pager.check();
  }

  #attempt(paged: PagedCalls, caller: QueryCaller): void {
    const query = this.#query;
    const { offset, length } = query;
    this.isInterrupted = !paged.beginQuery(caller, query);
    if (this.isInterrupted) return;
    this.#answer();
    if (!paged.endQuery()) return;
    query.offset = offset;
    query.length = length;
    this.isInterrupted = !paged.postpone(caller, query, this.#reply);
    this.status = REPLY_OK;
    this.length = this.#reply.length;
  }

  #answer(): void {
    const { phase } = this.#state;
    const query = this.#query;
    const reply = this.#reply;
    reply.length = 0;
    try {
      if (phase === 'migrating') throw new Error('The replica is migrating its state.');
      if (phase === 'paused') throw new Error('The replica has stopped in the middle of a slot.');
      if (isUsageQuery(query)) this.usage.answer(query, reply);
      else this.#machine.query(query, reply);
      const fits = isLength(reply.length, reply.capacity);
      this.status = fits ? REPLY_OK : REPLY_TOO_LARGE;
      this.length = fits ? reply.length : 0;
    } catch (error) {
      this.status = error instanceof PartitionUnpacking ? REPLY_UNPACKING : REPLY_QUERY_FAILED;
      this.length = encodeMessage(error, reply.bytes, reply.capacity);
    }
  }
}
