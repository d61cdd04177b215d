/**
 * Sessions of the engine for clients over HTTP: a request names token and number, and is proposed as that number of that session or not at all. So the
 * log applies it once, whichever nodes it is sent to. What is kept here saves work and remembers a reply; safety rests on none of it.
 *
 *   number ─▶ the last one here? ─▶ its reply
 *          └▶ (resume, where the session went on elsewhere) ─▶ applied already │ the next one: propose │ a gap: refused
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
  /** Throws where the command does not belong to the session's shard. */
  checkShard(shard: number): void;
}

export interface SessionState {
  token: string;
  lastApplied: number;
}

/** What this node has of one session. It does one thing at a time. */
interface CachedSession {
  isBusy: boolean;
  session?: SessionHandle | undefined;
  last?: { number: number; digest: string; reply: Promise<Uint8Array> };
}

const LIMITS = {
  /** Each takes a lane, and half of those of a shard stay the program's. */
  seats: LANES_PER_GROUP_MAX / 2,
  /** Opened here and not closed here, too young to give way: clients that forget theirs must not fill the table that all lanes need. */
  unclosed: SESSIONS_MAX / 16,
  unclosedMs: SESSION_EXPIRY_MS,
};
/** Nodes that have the same request take its session from each other, and to the loser it looks gone: it tries again, after pauses that differ and grow. */
const TRIES = 6;
const PAUSE_MS = 4;
/** A resumption that two others overtook is never answered. */
const RESUME_MS = 5000;

export class HttpSessions {
  readonly #open: OpenSession;
  readonly #limits: typeof LIMITS;
  /** By token, the one used last at the end. */
  readonly #seats = new Map<string | symbol, CachedSession>();
  /** When each was opened. */
  readonly #unclosed = new Map<string | symbol, number>();
  #isClosed = false;

  constructor(open: OpenSession, limits: Partial<typeof LIMITS> = {}) {
    this.#open = open;
    this.#limits = { ...LIMITS, ...limits };
  }

  /** A new session to the shard of `key`. */
  async begin(key: string, timeout: number): Promise<SessionState> {
    const now = performance.now();
    for (const [name, since] of this.#unclosed) if (now - since >= this.#limits.unclosedMs) this.#unclosed.delete(name);
    if (this.#unclosed.size >= this.#limits.unclosed)
      throw new SynodError(
        'ERR_SYNOD_SESSIONS_FULL',
        `${this.#limits.unclosed} sessions were opened here within an hour and not closed: close them, or use them again.`,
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

  /** Asks the log where the numbers stand. */
  async resume(token: string, timeout: number): Promise<SessionState> {
    const seat = this.#take(token);
    const { lastApplied } = await this.#work(token, seat, () => this.#attach(seat, { token, timeout }));
    return { token, lastApplied };
  }

  /** Resolves also for one that is gone already. */
  async end(token: string, timeout: number): Promise<void> {
    const seat = this.#take(token);
    try {
      // A handle from before may have lost the session to another node, and would end nothing.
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
      throw new SynodError('ERR_SYNOD_CONFIG', `number: ${number} was given to another command: take the next one.`);
    }
    // One that comes late leaves the newer reply where it is.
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
    if (number > next) throw new SynodError('ERR_SYNOD_CONFIG', `number: ${number} leaves a gap; the next is ${next}.`);
    checkShard(session.shard);
    return session.propose(command, { timeout }).catch((error) => {
      throw isExpired(error) ? overtaken(error) : error;
    });
  }

  /** Frees the seat afterwards. After a failure nothing is known of the session: the next request asks the log. */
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
        // What an earlier try sent may have come before the other node did.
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

  /** The seat of a session, busy from now on; the one that was idle for longest makes room. */
  #take(name: string | symbol): CachedSession {
    const seat = this.#seats.get(name) ?? { isBusy: false };
    if (seat.isBusy) throw new SynodError('ERR_SYNOD_FULL', 'The session has another request under way: try again.');
    this.#seats.delete(name);
    for (const [other, one] of this.#seats) {
      if (this.#seats.size < this.#limits.seats) break;
      if (one.isBusy) continue;
      letGo(one);
      this.#seats.delete(other);
    }
    if (this.#seats.size >= this.#limits.seats)
      throw new SynodError('ERR_SYNOD_FULL', `${this.#limits.seats} sessions have requests under way here: try again.`);
    seat.isBusy = true;
    this.#seats.set(name, seat);
    return seat;
  }

  /** Gives the lanes back; the sessions go on at other nodes. */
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
    `Command ${number} was applied once, but this node does not have its reply: read the state, and go on with the next number.`,
  );

/** A command was sent, and its session was taken before the reply came. */
const overtaken = (cause: unknown): SynodError =>
  new SynodError('ERR_SYNOD_OUTCOME_UNKNOWN', 'The session went on at another node: send the same request again.', {
    cause,
  });
