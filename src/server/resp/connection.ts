/**
 * The part of a RESP connection that does not depend on its commands: parsing, backpressure, deadlines, identity and
 * shutdown. There is no request queue. A request that must wait stays in the parser, and the socket is paused.
 *
 *   socket ─▶ parser ─▶ (end of the turn) execute ─▶ engine ─▶ wake ─▶ (end of the tick) writeReady ─▶ socket
 */
import type { Socket } from 'node:net';
import { REQUEST_SLACK_BYTES } from '../../api/resp-runs.ts';
import { SynodError } from '../../base/errors.ts';
import type { Role } from '../../config/index.ts';
import { type Identity, requireRole } from '../http/auth.ts';
import { AccessDenied } from '../http/rejections.ts';
import type { DisconnectReason, RespContext } from './context.ts';
import { ProtocolError, RequestParser } from './parser.ts';

const UNAUTHENTICATED_BYTES_MAX = 4096;
/** No request is executed while more output than this is waiting for the peer. */
const OUTPUT_BYTES_MAX = 1 << 20;
/** The memory that a connection may hold even when the server as a whole is over its limit. */
const SHARE_BYTES = 1 << 17;
/**
 * Replies up to this size are never dropped to save memory, because the error that would replace them is no shorter.
 */
const SMALL_REPLY_BYTES = 256;
/**
 * How long input is read and discarded before a closing socket is destroyed. Closing a socket with unread input resets
 * the connection, which can lose the last replies.
 */
const LINGER_MS = 1000;
const KEEP_ALIVE_MS = 60_000;
const ANYONE: Identity = { name: 'default', role: 'operate' };

/**
 * One callback for each connection that received input in this iteration of the event loop. Their requests are executed
 * together, so that they share one consensus round and wake the worker thread only once.
 */
let withInput: (() => void)[] = [];

function executeInput(): void {
  const due = withInput;
  withInput = [];
  for (const execute of due) execute();
}

export abstract class Connection {
  readonly context: RespContext;
  readonly socket: Socket;
  /** Undefined until the client has authenticated. */
  identity: Identity | undefined;
  /** The bytes of requests that the engine has not answered, and of replies that are not written yet. */
  protected requestBytes = 0;
  protected replyBytes = 0;
  readonly #parser = new RequestParser();
  #token: string | undefined;
  #accountedBytes = 0;
  #isBlocked = false;
  #isFlushDue = false;
  #isInputDue = false;
  #isInputEnded = false;
  /**
   * True once the connection has stopped executing requests. The socket is closed when the accepted requests have been
   * answered.
   */
  #isEnding = false;
  #lingerTimer: NodeJS.Timeout | undefined;
  /**
   * These times advance by a fixed step in each periodic `sweep` call instead of following a clock, so that a pause of
   * this process does not make the client time out.
   */
  #ageMs = 0;
  #inputStallMs = 0;
  #outputStallMs = 0;

  constructor(context: RespContext, socket: Socket, token: string | undefined) {
    this.context = context;
    this.socket = socket;
    this.#token = token;
    this.identity = this.#identify();
    socket.setNoDelay(true).setKeepAlive(true, KEEP_ALIVE_MS).setTimeout(0);
    socket.on('data', (chunk: Buffer) => this.#onData(chunk));
    socket.on('end', () => {
      this.#isInputEnded = true;
      this.wake();
    });
    socket.on('close', () => {
      clearTimeout(this.#lingerTimer);
      this.end();
      this.onClose();
    });
  }

  /**
   * Executes the parser's current request. Returns false if the request has to wait; it is then passed to this method
   * again later.
   */
  protected abstract execute(request: RequestParser): boolean;

  /** Writes the replies that are complete. */
  protected abstract writeReady(): void;

  /** Queues the error that explains why the connection ends. */
  protected abstract sendFatal(error: ProtocolError | AccessDenied): void;

  /** True if every accepted request has been answered and written. */
  protected abstract get isIdle(): boolean;

  /** Called after the available requests have been offered to `execute`. */
  protected onExecuted(): void {}

  protected onClose(): void {}

  /** Called when the node shuts down. */
  shutDown(): void {
    this.end();
  }

  /** Stops executing requests, and closes the socket once the accepted ones are answered. */
  end(): void {
    this.#isEnding = true;
    this.#isBlocked = false;
    this.#parser.clear();
    this.socket.resume();
    this.wake();
  }

  /** Schedules a flush. Replies that arrive in the same tick share one write. */
  protected wake(): void {
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    process.nextTick(this.#flush);
  }

  /** False if a reply of this size must be replaced with an error, because the peer is not reading its replies. */
  canHoldReply(bytes: number): boolean {
    if (bytes <= SMALL_REPLY_BYTES) return true;
    if (this.socket.destroyed) return false;
    const held = this.replyBytes + this.socket.writableLength;
    if (held < SHARE_BYTES) return true;
    this.#account();
    return held + bytes <= this.context.limits.connectionBytesMax && !this.isServerFull;
  }

  protected get isServerFull(): boolean {
    return this.context.heldBytes > this.context.limits.serverBytesMax;
  }

  // --- identity -----------------------------------------------------------------------------------------------------

  /** @throws {AccessDenied} If the token is unknown. The connection then keeps its identity. */
  authenticate(token: string): void {
    const { access } = this.context;
    this.identity = this.#audited('AUTH', () => access?.identify(this.socket, token) ?? ANYONE);
    this.#token = token;
  }

  /** @throws {AccessDenied} Unless the client has the role. `command` must not be text from the client. */
  authorize(command: string, role: Role): void {
    this.#audited(command, () => {
      if (this.identity === undefined) throw new AccessDenied(401, 'nobody', 'Authentication required.');
      requireRole(this.identity, role);
    });
  }

  /** Applies changed access rules: updates the role, or closes the connection if its credentials were revoked. */
  renewAccess(): void {
    const previous = this.identity;
    this.identity = this.#identify();
    if (previous === undefined || this.identity !== undefined) return;
    this.#fail('revoked', new AccessDenied(401, 'token', `The credentials of ${previous.name} were revoked.`));
  }

  #identify(): Identity | undefined {
    try {
      return this.context.access?.identify(this.socket, this.#token) ?? ANYONE;
    } catch {
      return undefined;
    }
  }

  #audited<T>(command: string, check: () => T): T {
    try {
      return check();
    } catch (error) {
      if (error instanceof AccessDenied)
        this.context.rejections.add(error.reason, this.socket.remoteAddress, command, error.message);
      throw error;
    }
  }

  // --- input and output ---------------------------------------------------------------------------------------------

  #onData(chunk: Buffer): void {
    if (this.#isEnding) return;
    this.#parser.push(chunk);
    // One iteration of the event loop can deliver many chunks. Only the first is deferred. Later chunks are executed at
    // once, so that the memory limits apply before more input is buffered.
    if (this.#isInputDue) {
      this.#executeInput();
      return;
    }
    this.#isInputDue = true;
    const count = withInput.push(() => {
      this.#isInputDue = false;
      this.#executeInput();
      if (this.#isInputEnded) this.wake();
    });
    if (count === 1) setImmediate(executeInput);
  }

  #executeInput(): void {
    this.#advance();
    this.#account();
    if (this.#isBlocked || !this.isServerFull || this.#parser.bytes.length <= 2 * SHARE_BYTES) return;
    this.#fail('limit', new ProtocolError('the node has no memory for another large request; try again later'));
  }

  #advance(): void {
    const wasBlocked = this.#isBlocked;
    try {
      this.#isBlocked = this.#executeAvailable();
    } catch (error) {
      this.#fail('protocol', error instanceof ProtocolError ? error : new ProtocolError(String(error)));
    }
    this.onExecuted();
    if (this.#isBlocked) this.socket.pause();
    else if (wasBlocked) this.socket.resume();
  }

  /** Returns true if a complete request has to wait. */
  #executeAvailable(): boolean {
    const parser = this.#parser;
    const bytesMax = this.context.payloadBytesMax + REQUEST_SLACK_BYTES;
    const space = (this.isServerFull ? SHARE_BYTES : OUTPUT_BYTES_MAX) - this.socket.writableLength;
    while (parser.next(this.identity === undefined ? UNAUTHENTICATED_BYTES_MAX : bytesMax)) {
      this.#inputStallMs = 0;
      if (this.replyBytes > space || (this.requestBytes > 0 && this.isServerFull)) return true;
      if (!this.execute(parser)) return true;
      this.context.requests += 1;
      parser.consume();
    }
    return false;
  }

  readonly #flush = (): void => {
    this.#isFlushDue = false;
    this.writeReady();
    if (this.#isBlocked) this.#advance();
    this.#account();
    const isDone = this.#isEnding || (this.#isInputEnded && !this.#isBlocked && !this.#isInputDue);
    if (!isDone || !this.isIdle || !this.socket.writable) return;
    this.#isEnding = true;
    this.socket.end(() => {
      if (!this.socket.destroyed) this.#lingerTimer = setTimeout(() => this.socket.destroy(), LINGER_MS);
    });
  };

  #account(): void {
    const output = this.socket.destroyed ? 0 : this.socket.writableLength;
    const bytes = this.#parser.bytes.length + this.requestBytes + this.replyBytes + this.stateBytes + output;
    this.context.heldBytes += bytes - this.#accountedBytes;
    this.#accountedBytes = bytes;
  }

  /** The bytes held by connection state that outlives a request, such as an open transaction. */
  protected get stateBytes(): number {
    return 0;
  }

  /** Enforces the deadlines. The server calls it every `limits.sweepMs`. */
  sweep(): void {
    const { sweepMs, authMs, stallMs } = this.context.limits;
    this.#ageMs += sweepMs;
    this.#inputStallMs = this.#parser.hasInput && !this.#isBlocked ? this.#inputStallMs + sweepMs : 0;
    this.#outputStallMs = this.socket.writableLength > 0 ? this.#outputStallMs + sweepMs : 0;
    this.#account();
    if (this.#outputStallMs > stallMs) {
      this.context.countDisconnect('stalled');
      this.socket.destroy();
    } else if (this.#inputStallMs > stallMs) {
      this.#fail('stalled', new ProtocolError(`the request was not complete after ${stallMs} ms`));
    } else if (this.identity === undefined && this.#ageMs > authMs) {
      this.#fail('unauthenticated', new AccessDenied(401, 'nobody', `Authentication required within ${authMs} ms.`));
    }
  }

  /** The callback of every write. A completed write shows that the peer is reading, even if it has not caught up. */
  protected readonly onWritten = (): void => {
    this.#outputStallMs = 0;
    if (this.#isBlocked) this.wake();
  };

  #fail(reason: DisconnectReason, error: ProtocolError | AccessDenied): void {
    if (this.#isEnding) return;
    this.context.countDisconnect(reason);
    this.sendFatal(error);
    this.end();
  }
}

/** The error that replaces a reply for which `canHoldReply` is false. */
export function replyDropped(isWrite: boolean): SynodError {
  const cause = 'too many replies are waiting for this client to read them';
  return isWrite
    ? new SynodError('ERR_SYNOD_REPLY_EVICTED', `The write was applied, but its reply was dropped: ${cause}.`)
    : new SynodError('ERR_SYNOD_FULL', `The reply was dropped: ${cause}. Try again with fewer requests in flight.`);
}
