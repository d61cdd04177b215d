/**
 * Engine sessions for HTTP clients. A request names a token and a number, and is proposed under that number of that
 * session or not at all. The log therefore applies it once, whichever nodes receive it. The cache here saves work and
 * remembers the last reply; safety does not depend on it.
 *
 *   number ─▶ the last one cached here? ─▶ its reply
 *          └▶ resume if needed ─▶ already applied │ the next number: propose │ a gap: reject
 */
import { createHash } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import type { SessionHandle, SessionOptions } from '../../api/options.ts';
import { SynodError } from '../../base/errors.ts';
import { LANES_PER_GROUP_MAX, SESSION_EXPIRY_MS, SESSIONS_MAX } from '../../base/limits.ts';

export type OpenSession = (options: SessionOptions) => Promise<SessionHandle>;

export interface NumberedCommand {
  number: number;
  command: Uint8Array;
  /** Throws if the command does not belong to the session's shard. */
  checkShard(shard: number): void;
}

export interface SessionState {
  token: string;
  lastApplied: number;
}

/** This node's state for one session, called a seat below. It serves one request at a time. */
interface CachedSession {
  isBusy: boolean;
  session?: SessionHandle | undefined;
  last?: { number: number; digest: string; reply: Promise<Uint8Array> };
}

const LIMITS = {
  /** Each cached session holds a lane. Half of a shard's lanes are left to the application. */
  seats: LANES_PER_GROUP_MAX / 2,
  /**
   * Limits sessions that were opened here, not closed here, and are too young to expire. Otherwise clients that abandon
   * sessions would fill the session table, which all lanes need.
   */
  unclosed: SESSIONS_MAX / 16,
  unclosedMs: SESSION_EXPIRY_MS,
};
/**
 * Nodes that receive the same request take the session from each other, and the loser sees it as expired. It retries
 * with random, growing pauses.
 */
const TRIES = 6;
const PAUSE_MS = 4;
/** A resume needs its own timeout, because one that two others have overtaken is never answered. */
const RESUME_MS = 5000;

export class HttpSessions {
  readonly #open: OpenSession;
  readonly #limits: typeof LIMITS;
  /** Cached sessions by token, least recently used first. */
  readonly #seats = new Map<string | symbol, CachedSession>();
  /** The opening time of each unclosed session. */
  readonly #unclosed = new Map<string | symbol, number>();
  #isClosed = false;

  constructor(open: OpenSession, limits: Partial<typeof LIMITS> = {}) {
    this.#open = open;
    this.#limits = { ...LIMITS, ...limits };
  }

  /** Opens a new session to the shard of `key`. */
  async begin(key: string, timeout: number): Promise<SessionState> {
    const now = performance.now();
    for (const [name, since] of this.#unclosed) if (now - since >= this.#limits.unclosedMs) this.#unclosed.delete(name);
    if (this.#unclosed.size >= this.#limits.unclosed)
      throw new SynodError(
        'ERR_SYNOD_SESSIONS_FULL',
        `${this.#limits.unclosed} sessions were opened at this node within an hour and not closed. Close or reuse them.`,
      );
    const unnamed = Symbol();
    const seat = this.#take(unnamed);
    this.#unclosed.set(unnamed, now);
    try {
      const { token } = await this.#attach(seat, { key, timeout });
      this.#seats.set(token, seat);
      this.#unclosed.set(token, now);
      return { token, lastApplied: 0 };
    } finally {
      seat.isBusy = false;
      this.#seats.delete(unnamed);
      this.#unclosed.delete(unnamed);
    }
  }

  /** Resumes a session through the log and returns its last applied number. */
  async resume(token: string, timeout: number): Promise<SessionState> {
    const seat = this.#take(token);
    const { lastApplied } = await this.#work(token, seat, () => this.#attach(seat, { token, timeout }));
    return { token, lastApplied };
  }

  /** Closes a session. It also resolves if the session no longer exists. */
  async end(token: string, timeout: number): Promise<void> {
    const seat = this.#take(token);
    try {
      // Resume first: another node may have taken the session, and closing the cached handle would then do nothing.
      await this.#work(token, seat, async () => {
        (await this.#attach(seat, { token, timeout })).close();
        this.#seats.delete(token);
      });
    } catch (error) {
      if (!isExpired(error)) throw error;
    }
    this.#unclosed.delete(token);
  }

  async propose(token: string, request: NumberedCommand, timeout: number): Promise<Uint8Array> {
    const { number, command } = request;
    const digest = createHash('sha256').update(command).digest('base64');
    const { last, isBusy } = this.#seats.get(token) ?? {};
    if (last?.number === number) {
      if (last.digest === digest) return last.reply;
      throw new SynodError('ERR_SYNOD_CONFIG', `Number ${number} was used for another command. Use the next number.`);
    }
    // A late request must not replace the cached reply of a newer one.
    if (last !== undefined && !isBusy && number < last.number) throw appliedBefore(number);
    const seat = this.#take(token);
    const reply = this.#work(token, seat, () => this.#send(token, seat, request, timeout));
    seat.last = { number, digest, reply };
    return reply;
  }

  async #send(token: string, seat: CachedSession, request: NumberedCommand, timeout: number): Promise<Uint8Array> {
    const { number, command, checkShard } = request;
    const isNext = seat.session?.lastNumber === number - 1;
    const session = isNext ? (seat.session as SessionHandle) : await this.#attach(seat, { token, timeout: RESUME_MS });
    const next = session.lastNumber + 1;
    if (number < next) throw appliedBefore(number);
    if (number > next)
      throw new SynodError('ERR_SYNOD_CONFIG', `Number ${number} leaves a gap. The next number is ${next}.`);
    checkShard(session.shard);
    return session.propose(command, { timeout }).catch((error) => {
      throw isExpired(error) ? overtaken(error) : error;
    });
  }

  /** Runs `attempt` and frees the seat. A failure drops the cached session, so the next request resumes it. */
  async #work<Result>(token: string, seat: CachedSession, attempt: () => Promise<Result>): Promise<Result> {
    for (let tries = 1; ; tries++) {
      try {
        const result = await attempt();
        seat.isBusy = false;
        return result;
      } catch (error) {
        letGo(seat);
        if ((isExpired(error) || isExpired((error as Error).cause)) && tries < TRIES) {
          await pause(Math.random() * PAUSE_MS * 2 ** tries);
          continue;
        }
        this.#seats.delete(token);
        // An earlier attempt may have been applied before the other node took the session.
        throw tries > 1 && (error as SynodError).retryable ? overtaken(error) : error;
      }
    }
  }

  async #attach(seat: CachedSession, options: SessionOptions): Promise<SessionHandle> {
    letGo(seat);
    seat.session = await this.#open(options);
    if (this.#isClosed) seat.session.detach();
    return seat.session;
  }

  /** Returns the session's seat and marks it busy. The least recently used idle seat is evicted if necessary. */
  #take(name: string | symbol): CachedSession {
    const seat = this.#seats.get(name) ?? { isBusy: false };
    if (seat.isBusy) throw new SynodError('ERR_SYNOD_FULL', 'The session has another request in progress. Try again.');
    this.#seats.delete(name);
    for (const [other, one] of this.#seats) {
      if (this.#seats.size < this.#limits.seats) break;
      if (one.isBusy) continue;
      letGo(one);
      this.#seats.delete(other);
    }
    if (this.#seats.size >= this.#limits.seats)
      throw new SynodError(
        'ERR_SYNOD_FULL',
        `${this.#limits.seats} sessions have requests in progress at this node. Try again.`,
      );
    seat.isBusy = true;
    this.#seats.set(name, seat);
    return seat;
  }

  /** Releases the lanes. The sessions can be resumed at other nodes. */
  close(): void {
    this.#isClosed = true;
    for (const seat of this.#seats.values()) letGo(seat);
    this.#seats.clear();
  }
}

function letGo(seat: CachedSession): void {
  seat.session?.detach();
  seat.session = undefined;
}

const isExpired = (error: unknown): boolean => (error as SynodError | undefined)?.code === 'ERR_SYNOD_SESSION_EXPIRED';

const appliedBefore = (number: number): SynodError =>
  new SynodError(
    'ERR_SYNOD_REPLY_EVICTED',
    `Command ${number} was applied once, but this node does not have its reply. Read the state, and continue with the next number.`,
  );

/** The error for a command whose session was taken by another node before the reply arrived. */
const overtaken = (cause: unknown): SynodError =>
  new SynodError('ERR_SYNOD_OUTCOME_UNKNOWN', 'The session was resumed at another node. Send the same request again.', {
    cause,
  });
