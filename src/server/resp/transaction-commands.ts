/**
 * Runs WATCH, UNWATCH, MULTI, DISCARD and EXEC for one Redis client, and queues its other commands after MULTI.
 * transaction.ts holds what they collect, and compiles it. A method that returns false must be called again later.
 */
import { REQUEST_SLACK_BYTES } from '../../wire/resp-runs.ts';
import type { Client, Command } from './command.ts';
import { storedKey } from './databases.ts';
import type { OrderedCalls } from './ordered-calls.ts';
import { errorLine, latin1, OK, reject } from './replies.ts';
import type { Job } from './scripts/protocol.ts';
import { Transaction } from './transaction.ts';

const CONTROL = new Set(['multi', 'exec', 'discard', 'watch', 'unwatch']);

/** What transactions need from their connection. */
export interface TransactionHost extends Client {
  /** Answers the current command. */
  reply(reply: string): true;
  runScript(job: Pick<Job, 'calls' | 'watched'>, requestBytes: number): boolean;
}

export class TransactionCommands {
  readonly #host: TransactionHost;
  readonly #calls: OrderedCalls;
  #transaction = new Transaction();

  constructor(host: TransactionHost, calls: OrderedCalls) {
    this.#host = host;
    this.#calls = calls;
  }

  /** True between MULTI and EXEC or DISCARD. */
  get isOpen(): boolean {
    return this.#transaction.queued !== undefined;
  }

  /** The memory of the queued commands and the watched keys. */
  get bytes(): number {
    return this.#transaction.bytes;
  }

  /** True if the command must be passed to `run`. */
  takes(name: string): boolean {
    return this.isOpen || CONTROL.has(name);
  }

  run(name: string, command: Command, args: Buffer[], size: number): boolean {
    const host = this.#host;
    const { isOpen } = this;
    if (isOpen && (name === 'unwatch' || !CONTROL.has(name))) return this.#queue(name, command, args);
    if (name === 'watch')
      return isOpen ? host.reply(errorLine('ERR WATCH inside MULTI is not allowed')) : this.#watch(args, size);
    if (name === 'multi') {
      if (isOpen) return host.reply(errorLine('ERR MULTI calls can not be nested'));
      this.#transaction.queued = [];
      return host.reply(OK);
    }
    if (name !== 'unwatch' && !isOpen) reject(`ERR ${name.toUpperCase()} without MULTI`);
    if (name === 'exec') return this.#exec(size);
    this.#transaction = new Transaction();
    return host.reply(OK);
  }

  /** Records that a command was rejected. After MULTI, that makes EXEC fail. */
  noteRejection(): void {
    if (this.isOpen) this.#transaction.isAborted = true;
  }

  /** Records that WATCH was rejected, before its error takes a slot. */
  noteRejectedWatch(): void {
    if (!this.isOpen) this.#countWatch(this.#calls.replies.nextSlot);
  }

  /**
   * Call it after writing replies, if no further request has arrived. If the error of a failed WATCH is on its way before
   * MULTI, the client has yet to decide, so that error no longer makes EXEC fail.
   */
  forgetReportedWatches(): void {
    const transaction = this.#transaction;
    if (this.#calls.replies.firstSlot > transaction.lastWatch && !this.isOpen) transaction.unconfirmedWatches = 0;
  }

  #queue(name: string, command: Command, args: Buffer[]): boolean {
    const isSwitch = name === 'select' && latin1(args[0]) !== `${this.#host.database}`;
    if (command.notInMulti || isSwitch) reject(`ERR '${name}' is not allowed inside MULTI`);
    this.#transaction.queued?.push({ name, command, args: this.#retain(args) });
    return this.#host.reply('+QUEUED\r\n');
  }

  #retain(args: Buffer[]): Buffer[] {
    const max = this.#host.payloadBytesMax + REQUEST_SLACK_BYTES;
    if (this.#transaction.bytes > max) reject(`ERR the transaction holds more than ${max} bytes`);
    return this.#transaction.retain(args);
  }

  #watch(keys: Buffer[], size: number): boolean {
    const transaction = this.#transaction;
    const { bytes } = transaction;
    const slot = this.#calls.replies.nextSlot;
    const stored = this.#retain(keys).map((key) => storedKey(this.#host.database, key));
    const isSent = this.#calls.sendPlan(transaction.watch(stored), size);
    if (isSent) this.#countWatch(slot);
    else transaction.bytes = bytes;
    return isSent;
  }

  #countWatch(slot: number): void {
    this.#transaction.unconfirmedWatches += 1;
    this.#transaction.lastWatch = slot;
  }

  #exec(size: number): boolean {
    const transaction = this.#transaction;
    if (transaction.unconfirmedWatches > 0 && this.#calls.isPending) return false;
    this.#transaction = new Transaction();
    if (transaction.isAborted) reject('EXECABORT Transaction discarded because of previous errors.');
    if (transaction.unconfirmedWatches > 0) reject('EXECABORT Transaction discarded because its WATCH failed.');
    // Authorize the queued commands again, because the client's role may have been lowered since they were queued.
    for (const { name, command } of transaction.queued ?? []) this.#host.authorize(name, command.role ?? 'read');
    const work = transaction.compile(this.#host);
    if (typeof work === 'string') return this.#host.reply(work);
    const bytes = size + transaction.bytes;
    if ('calls' in work ? this.#host.runScript(work, bytes) : this.#calls.sendPlan(work, bytes)) return true;
    this.#transaction = transaction;
    return false;
  }
}
