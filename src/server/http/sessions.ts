/**
 * Engine sessions for HTTP clients. A request carries a session token and a sequence number, and its command is
 * proposed only under that number. The command is therefore applied at most once, whichever nodes receive the request.
 * This module's cache avoids resuming the session for every request and remembers the last reply; safety does not
 * depend on it.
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

/** This node's cache entry for one session. A session serves one request at a time. */
interface CachedSession {
  isBusy: boolean;
  session?: SessionHandle | undefined;
  last?: { number: number; digest: string; reply: Promise<Uint8Array> };
}

const LIMITS = {
  /**
   * The maximum number of cached sessions. Each occupies a lane (a channel for submitting commands to a shard), and
   * half of a shard's lanes are left to the application.
   */
  sessionsMax: LANES_PER_GROUP_MAX / 2,
  /**
   * The maximum number of sessions that were opened at this node and have been neither closed here nor expired. Without
   * this limit, clients that abandon sessions would fill the replicated session table, which every other proposer also
   * needs.
   */
  unclosed: SESSIONS_MAX / 16,
  unclosedMs: SESSION_EXPIRY_MS,
};
/**
 * The maximum number of attempts per request. If several nodes receive the same request, each resumes the session and
 * thereby takes it from the others, which see it as expired. They retry after random, growing pauses.
 */
const TRIES = 6;
const PAUSE_MS = 4;
/**
 * The timeout for resuming a session. It is separate from the command's timeout, because a resume request is never
 * answered if two later ones overtake it.
 */
const RESUME_MS = 5000;

export class HttpSessions {
  readonly #open: OpenSession;
  readonly #limits: typeof LIMITS;
  /** Cached sessions by token, least recently used first. */
  readonly #cache = new Map<string | symbol, CachedSession>();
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
    const cacheEntry = this.#take(unnamed);
    this.#unclosed.set(unnamed, now);
    try {
      const { token } = await this.#attach(cacheEntry, { key, timeout });
      this.#cache.set(token, cacheEntry);
      this.#unclosed.set(token, now);
      return { token, lastApplied: 0 };
    } finally {
      cacheEntry.isBusy = false;
      this.#cache.delete(unnamed);
      this.#unclosed.delete(unnamed);
    }
  }

  /** Resumes a session through the log and returns its last applied number. */
  async resume(token: string, timeout: number): Promise<SessionState> {
    const cacheEntry = this.#take(token);
    const { lastApplied } = await this.#work(token, cacheEntry, () => this.#attach(cacheEntry, { token, timeout }));
    return { token, lastApplied };
  }

  /** Closes a session. It also resolves if the session no longer exists. */
  async end(token: string, timeout: number): Promise<void> {
    const cacheEntry = this.#take(token);
    try {
      // Resume first: another node may have taken the session, and closing the cached handle would then do nothing.
      await this.#work(token, cacheEntry, async () => {
        (await this.#attach(cacheEntry, { token, timeout })).close();
        this.#cache.delete(token);
      });
    } catch (error) {
      if (!isExpired(error)) throw error;
    }
    this.#unclosed.delete(token);
  }

  async propose(token: string, request: NumberedCommand, timeout: number): Promise<Uint8Array> {
    const { number, command } = request;
    const digest = createHash('sha256').update(command).digest('base64');
    const { last, isBusy } = this.#cache.get(token) ?? {};
    if (last?.number === number) {
      if (last.digest === digest) return last.reply;
      throw new SynodError('ERR_SYNOD_CONFIG', `Number ${number} was used for another command. Use the next number.`);
    }
    // A delayed request with an older number must not replace the cached reply of a newer command.
    if (last !== undefined && !isBusy && number < last.number) throw appliedBefore(number);
    const cacheEntry = this.#take(token);
    const reply = this.#work(token, cacheEntry, () => this.#send(token, cacheEntry, request, timeout));
    cacheEntry.last = { number, digest, reply };
    return reply;
  }

  async #send(
    token: string,
    cacheEntry: CachedSession,
    request: NumberedCommand,
    timeout: number,
  ): Promise<Uint8Array> {
    const { number, command, checkShard } = request;
    const isNext = cacheEntry.session?.lastNumber === number - 1;
    const session = isNext
      ? (cacheEntry.session as SessionHandle)
      : await this.#attach(cacheEntry, { token, timeout: RESUME_MS });
    const next = session.lastNumber + 1;
    if (number < next) throw appliedBefore(number);
    if (number > next)
      throw new SynodError('ERR_SYNOD_CONFIG', `Number ${number} leaves a gap. The next number is ${next}.`);
    checkShard(session.shard);
    return session.propose(command, { timeout }).catch((error) => {
      throw isExpired(error) ? overtaken(error) : error;
    });
  }

  /**
   * Runs `attempt`, retrying if another node took the session, and then marks the cache entry as idle. A failure drops
   * the entry, so that the next request resumes the session.
   */
  async #work<Result>(token: string, cacheEntry: CachedSession, attempt: () => Promise<Result>): Promise<Result> {
    for (let tries = 1; ; tries++) {
      try {
        const result = await attempt();
        cacheEntry.isBusy = false;
        return result;
      } catch (error) {
        detachSession(cacheEntry);
        if ((isExpired(error) || isExpired((error as Error).cause)) && tries < TRIES) {
          await pause(Math.random() * PAUSE_MS * 2 ** tries);
          continue;
        }
        this.#cache.delete(token);
        // An earlier attempt may have been applied before the other node took the session.
        throw tries > 1 && (error as SynodError).retryable ? overtaken(error) : error;
      }
    }
  }

  async #attach(cacheEntry: CachedSession, options: SessionOptions): Promise<SessionHandle> {
    detachSession(cacheEntry);
    cacheEntry.session = await this.#open(options);
    if (this.#isClosed) cacheEntry.session.detach();
    return cacheEntry.session;
  }

  /**
   * Returns the session's cache entry, creating it if needed, and marks it busy. If the cache is full, the least
   * recently used idle entry is evicted.
   */
  #take(name: string | symbol): CachedSession {
    const cacheEntry = this.#cache.get(name) ?? { isBusy: false };
    if (cacheEntry.isBusy)
      throw new SynodError('ERR_SYNOD_FULL', 'The session has another request in progress. Try again.');
    this.#cache.delete(name);
    for (const [other, one] of this.#cache) {
      if (this.#cache.size < this.#limits.sessionsMax) break;
      if (one.isBusy) continue;
      detachSession(one);
      this.#cache.delete(other);
    }
    if (this.#cache.size >= this.#limits.sessionsMax)
      throw new SynodError(
        'ERR_SYNOD_FULL',
        `${this.#limits.sessionsMax} sessions have requests in progress at this node. Try again.`,
      );
    cacheEntry.isBusy = true;
    this.#cache.set(name, cacheEntry);
    return cacheEntry;
  }

  /** Detaches from all cached sessions without closing them, so that clients can resume them at other nodes. */
  close(): void {
    this.#isClosed = true;
    for (const cacheEntry of this.#cache.values()) detachSession(cacheEntry);
    this.#cache.clear();
  }
}

function detachSession(cacheEntry: CachedSession): void {
  cacheEntry.session?.detach();
  cacheEntry.session = undefined;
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
