/**
 * A stream of server-sent events. Its HTTP headers are sent only when the stream is first used, so that an earlier
 * error can still set the status. Events that follow each other without a wait are written in one piece.
 */
import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { SynodError } from '../../base/errors.ts';
import type { HttpExchange } from './exchange.ts';
import type { LoopBudget } from './loop-budget.ts';

/** Collected events are written once they have this many characters, so that a slow reader soon stops its watch. */
const PIECE_LENGTH_MAX = 1 << 14;

export class EventStream {
  readonly #exchange: HttpExchange;
  #response: ServerResponse | undefined;
  /** The last event that had to wait, until it is sent. */
  #last: Promise<void> | undefined;
  /** The events that have not been written yet. */
  #piece = '';

  constructor(exchange: HttpExchange) {
    this.#exchange = exchange;
  }

  get isOpen(): boolean {
    return this.#response !== undefined;
  }

  open(): ServerResponse {
    this.#response ??= this.#exchange.stream('text/event-stream');
    return this.#response;
  }

  /**
   * Sends one event once its `id` is known and `budget` has time for it. Events are written in call order. If anything
   * has to wait, it returns a promise that resolves when the socket can take more data or the stream has ended.
   */
  send(id: string | Promise<string>, encode: () => string | Buffer, budget: LoopBudget): Promise<void> | undefined {
    const sent =
      typeof id === 'string' && this.#last === undefined
        ? this.#sendInTurn(id, encode, budget)
        : Promise.all([id, this.#last]).then(
            ([text]) => this.#sendInTurn(text, encode, budget),
            (error) => this.#exchange.endStream(error),
          );
    if (sent === undefined) return undefined;
    const last = sent.then(() => {
      if (this.#last === last) this.#last = undefined;
    });
    this.#last = last;
    return last;
  }

  #sendInTurn(id: string, encode: () => string | Buffer, budget: LoopBudget): Promise<void> | undefined {
    const turn = budget.turn();
    return turn === undefined ? this.#sendNow(id, encode) : turn.then(() => this.#sendNow(id, encode));
  }

  #sendNow(id: string, encode: () => string | Buffer): Promise<void> | undefined {
    const { streamSignal: signal } = this.#exchange;
    if (signal.aborted) return undefined;
    this.#add(id, encode());
    if (!this.open().writableNeedDrain) return undefined;
    return once(this.open(), 'drain', { signal }).then(
      () => {},
      () => {},
    );
  }

  /** Writes `text` at once, after the collected events. */
  write(text: string): void {
    this.#piece += text;
    this.#flush();
  }

  end(): void {
    this.#exchange.endStream(new SynodError('ERR_SYNOD_ABORTED', 'The stream has ended.'));
    this.#flush();
    if (this.#response?.writableNeedDrain) this.#response.destroy();
    else this.#response?.end();
  }

  /** Bytes are written separately, so that they are not copied. */
  #add(id: string, fields: string | Buffer): void {
    if (typeof fields !== 'string') {
      this.write(`id: ${id}\n`);
      this.open().write(fields);
      this.write('\n');
      return;
    }
    if (this.#piece === '') process.nextTick(this.#flush);
    this.#piece += `id: ${id}\n${fields}\n`;
    if (this.#piece.length >= PIECE_LENGTH_MAX) this.#flush();
  }

  readonly #flush = (): void => {
    if (this.#piece === '') return;
    this.open().write(this.#piece);
    this.#piece = '';
  };
}
