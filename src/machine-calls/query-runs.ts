/**
 * The queue in which the queries of a handle's subscriptions to one shard take turns.
 *
 * A run is *confirmed* once the handle has the answer to a linearizable run that was sent after its caller had asked.
 * A `session` read is then as fresh as it needs, so a long queue does not cost a round trip between nodes per window.
 * It can show a key that is past its date (replica/requests/date-guard), whose deletion then runs the query again.
 */
import { setImmediate as turn } from 'node:timers/promises';
import { abortedUnsent, onAbort } from '../api/deadline.ts';
import type { SynodError } from '../base/errors.ts';
import { inHandleContext } from '../store/handle-context.ts';
import type { KvCalls } from '../store/kv-calls.ts';

/**
 * Any other call of an embedded handle waits for at most this many queries of subscriptions. A remote client has a window
 * that suits its route, and keeps them in order too (client/read-queue).
 */
export const RUNS_IN_FLIGHT_MAX = 64;

/** Sends the query, which must be linearizable unless `isConfirmed` is true. */
type Read<Answer> = (isConfirmed: boolean) => Promise<Answer>;

interface Run<Answer> {
  read: Read<Answer>;
  signal: AbortSignal;
  resolve(answer: Promise<Answer>): void;
  /** The number of runs that had been sent when its caller asked. */
  askedAt: number;
  stopListening(): void;
}

export class QueryRuns<Answer> {
  readonly #host: object;
  readonly #inFlightMax: number;
  readonly #waiting = new Set<Run<Answer>>();
  #inFlight = 0;
  #isDue = false;
  /** Runs are numbered from 1 as they are sent. */
  #sent = 0;
  /** The highest number of a linearizable run that has been answered. */
  #answered = 0;
  /** The number of all answers so far. */
  #answers = 0;
  /** The runs in flight that are being repeated. No other run is sent meanwhile. */
  readonly #repeating = new Set<Run<Answer>>();

  constructor({ host, isRemote }: Pick<KvCalls, 'host' | 'isRemote'>) {
    this.#host = host;
    this.#inFlightMax = isRemote ? Number.POSITIVE_INFINITY : RUNS_IN_FLIGHT_MAX;
  }

  /** `read` is called, and its timeout thus begins, when its turn has come. Until then, `signal` drops the run. */
  ask(read: Read<Answer>, signal: AbortSignal): Promise<Answer> {
    return new Promise((resolve, reject) => {
      if (signal.aborted) throw abortedUnsent();
      const stopListening = onAbort(signal, () => {
        this.#waiting.delete(run);
        reject(abortedUnsent());
      });
      const run: Run<Answer> = { read, signal, resolve, askedAt: this.#sent, stopListening };
      this.#waiting.add(run);
      this.#schedule();
    });
  }

  /**
   * A run that overload has refused keeps its turn, or those that were answered could overtake it again and again. It does
   * so only while others get answers, so a query that can never finish does not hold up the queue.
   */
  async #run(run: Run<Answer>): Promise<Answer> {
    const isConfirmed = run.askedAt < this.#answered;
    const number = ++this.#sent;
    this.#inFlight += 1;
    try {
      for (;;) {
        const answersBefore = this.#answers;
        try {
          const answer = await run.read(isConfirmed);
          this.#answers += 1;
          if (!isConfirmed) this.#answered = Math.max(this.#answered, number);
          return answer;
        } catch (error) {
          const keepsTurn = (error as SynodError).overloaded && !run.signal.aborted && this.#answers > answersBefore;
          if (!keepsTurn) throw error;
          this.#repeating.add(run);
        }
      }
    } finally {
      this.#repeating.delete(run);
      this.#inFlight -= 1;
      this.#schedule();
    }
  }

  /** The subscriptions that one page of changes has woken all ask before the next turn. */
  #schedule(): void {
    if (this.#isDue || this.#waiting.size === 0) return;
    this.#isDue = true;
    void inHandleContext(this.#host, () => turn().then(() => this.#send()));
  }

  #send(): void {
    this.#isDue = false;
    for (const run of this.#waiting) {
      if (this.#inFlight >= this.#inFlightMax || this.#repeating.size > 0) return;
      this.#waiting.delete(run);
      run.stopListening();
      run.resolve(this.#run(run));
    }
  }
}
