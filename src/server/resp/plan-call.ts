/** One Redis command or transaction in flight. It collects the answers to its parts, and builds the reply from them. */
import type { Receiver } from '../../api/calls.ts';
import { type ItemResult, readAtomic } from '../../wire/kv/decode.ts';
import { isReadingKind } from '../../wire/kv/encode.ts';
import { ITEM_GET } from '../../wire/kv/layout.ts';
import { KV_CONFLICT, KV_OK } from '../../wire/kv/single-key.ts';
import type { Plan } from './command.ts';
import { type Connection, replyDropped } from './connection.ts';
import type { Part } from './redis-backend.ts';
import { CommandError, errorLine, isReplyTooLarge, REJECTED, type Reply } from './replies.ts';
import type { ReplyQueue } from './reply-queue.ts';

/** What a call needs from ordered-calls.ts. */
export interface PlanHost {
  readonly connection: Connection & { readonly isGone: () => boolean };
  readonly replies: ReplyQueue;
  sendPart(call: PlanCall, part: Part): void;
  /** Records that a part has an outcome. */
  countAnswer(isLogged: boolean): void;
  /** Returns the reply to a failed call. */
  failure(error: unknown, isWrite: boolean): string;
  finishPlan(call: PlanCall, reply: Reply): void;
}

export class PlanCall implements Receiver<Part> {
  readonly plan: Plan;
  readonly isWrite: boolean = false;
  /** The number of values that the plan returns. */
  readonly values: number = 0;
  isLogged = false;
  /** The reply's slot in the queue. */
  slot = 0;
  readonly #host: PlanHost;
  #results: ItemResult[] | undefined;
  #parts = 0;
  #left = 0;
  #heldBytes = 0;
  #hasPassedChecks = true;
  #failure: unknown;

  constructor(plan: Plan, host: PlanHost) {
    this.plan = plan;
    this.#host = host;
    for (const { kind } of plan.operations) {
      if (kind === ITEM_GET) this.values += 1;
      else this.isWrite ||= !isReadingKind(kind);
    }
  }

  send(parts: readonly Part[]): void {
    this.#parts += parts.length;
    this.#left += parts.length;
    for (const part of parts) this.#host.sendPart(this, part);
  }

  isGone(): boolean {
    return this.#host.connection.isGone();
  }

  reply(part: Part, bytes: Uint8Array, offset: number, length: number): void {
    if (!this.#host.connection.canHoldReply(length)) this.fail(part, this.#unheld(length));
    else if (bytes[offset] !== KV_OK && bytes[offset] !== KV_CONFLICT) this.fail(part, new CommandError(REJECTED));
    else {
      const { status, results } = readAtomic(bytes, offset, length);
      this.#hasPassedChecks = status === KV_OK;
      if (part.indexes === undefined) this.#results = results;
      else {
        this.#results ??= new Array(this.plan.operations.length);
        for (let i = 0; i < results.length; i++) this.#results[part.indexes[i]] = results[i];
      }
      this.#heldBytes += length;
      this.#host.replies.hold(length);
      this.#endPart();
    }
  }

  fail({ shard, indexes = [] }: Part, error: unknown): void {
    const isDivisible = isReplyTooLarge(error) && !this.isLogged && indexes.length > 1;
    if (isDivisible && this.#failure === undefined) {
      const half = indexes.length >> 1;
      this.send([indexes.slice(0, half), indexes.slice(half)].map((own) => ({ shard, indexes: own })));
    } else this.#failure ??= error;
    this.#endPart();
  }

  /** Returns the error for an answer of `length` bytes that the connection has no room for. */
  #unheld(length: number): Error {
    const { connectionBytesMax } = this.#host.connection.context.limits;
    if (this.isWrite || this.#heldBytes + length <= connectionBytesMax) return replyDropped(this.isWrite);
    return new CommandError(`ERR the reply exceeds ${connectionBytesMax} bytes; ask for fewer keys`);
  }

  #endPart(): void {
    this.#host.countAnswer(this.isLogged);
    if (--this.#left > 0) return;
    this.#host.replies.hold(-this.#heldBytes);
    this.#host.finishPlan(this, this.#outcome());
  }

  #outcome(): Reply {
    if (this.#failure === undefined) return this.plan.decode(this.#results as ItemResult[], this.#hasPassedChecks);
    if (this.isWrite && this.#parts > 1) return errorLine('UNKNOWN only some keys may have been deleted');
    return this.#host.failure(this.#failure, this.isWrite);
  }
}
