/**
 * Gives HTTP clients sessions, which deduplicate retried commands. A request carries a session token and a sequence
 * number, and its command is proposed only under that number. The command is therefore applied at most once, whichever
 * nodes receive the request. A node must resume a session (take it over through the replicated log) before it can use
 * it. This module caches each resumed session and its last reply, but safety does not depend on the cache.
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
  /** The bytes that every repetition has in common, if they differ from `command`. */
  input?: Uint8Array | undefined;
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
   * The maximum number of sessions that this node keeps open for HTTP clients. Each session occupies one of a shard's
   * limited request queues (lanes), and half of those must remain for the application.
   */
  sessionsMax: LANES_PER_GROUP_MAX / 2,
  /**
   * The maximum number of sessions that HTTP clients have opened at this node and not closed; expired sessions do not
   * count. Without this limit, clients that abandon sessions would fill the replicated session table, and no other
   * client could open a session.
   */
  unclosed: SESSIONS_MAX / 16,
  unclosedMs: SESSION_EXPIRY_MS,
};
/**
 * The maximum number of attempts per request. Only one node can use a session at a time, so nodes that receive the same
 * request take the session from each other. A node that loses the session sees it as expired, and retries after a
 * random, growing pause.
 */
const TRIES = 6;
const PAUSE_MS = 4;
/**
 * The timeout for resuming (taking over) a session at this node. It is separate from the command's timeout, because a
 * resume request is never answered if two later resume requests for the same session overtake it.
 */
const RESUME_MS = 5000;

export class HttpSessions {
  readonly #open: OpenSession;
  readonly #limits: typeof LIMITS;
  /** Cached sessions by token, least recently used first. */
  readonly #cache = new Map<string | symbol, CachedSession>();
  /** When each session was opened, for the sessions that were opened at this node and not closed yet. */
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

  /**
   * Takes over an existing session at this node, by an entry in the replicated log. Returns the sequence number of the
   * session's last applied command.
   */
  async resume(token: string, timeout: number): Promise<SessionState> {
    const cacheEntry = this.#take(token);
    const { lastApplied } = await this.#work(token, cacheEntry, () => this.#attach(cacheEntry, { token, timeout }));
    return { token, lastApplied };
  }

  /** Closes a session. It also resolves if the session no longer exists. */
  async end(token: string, timeout: number): Promise<void> {
    const cacheEntry = this.#take(token);
    try {
      // Resume the session before closing it. Another node may have taken the session over, and closing this node's
      // outdated handle would then do nothing.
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
    const { number, command, input = command } = request;
    const digest = createHash('sha256').update(input).digest('base64');
    const { last, isBusy } = this.#cache.get(token) ?? {};
    if (last?.number === number) {
      if (last.digest === digest) return last.reply;
      throw new SynodError('ERR_SYNOD_CONFIG', `Number ${number} was used for another command. Use the next number.`);
    }
    // Reject a delayed request whose sequence number is older than that of the cached reply, so that it does not
    // replace that reply.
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
    try {
      checkShard(session.shard);
    } catch (error) {
      // Resharding moves keys and ends all sessions, but only resuming a cached session reveals that it has ended.
      if (isNext) await this.#attach(cacheEntry, { token, timeout: RESUME_MS });
      throw error;
    }
    return session.propose(command, { timeout }).catch((error) => {
      throw isExpired(error) ? overtaken(error) : error;
    });
  }

  /**
   * Runs `attempt`, and retries it if another node has taken over the session. On success, the session's cache entry is
   * marked idle. On failure, the entry is dropped, so that the next request resumes the session afresh.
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
        // After a retry, the outcome must be reported as unknown: an earlier attempt may have been applied before
        // another node took over the session.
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

/**
 * Creates the error for a command whose outcome is unknown because another node took over its session before the reply
 * arrived.
 */
const overtaken = (cause: unknown): SynodError =>
  new SynodError('ERR_SYNOD_OUTCOME_UNKNOWN', 'The session was resumed at another node. Send the same request again.', {
    cause,
  });
