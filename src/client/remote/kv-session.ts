/**
 * A remote kv session that outlives the client's process. Commands are numbered and sent one at a time. The kv machine
 * stores each reply for a while under the command's id, so a duplicate gets the stored reply, and the highest stored
 * number tells a resuming client which commands were applied.
 *
 *   command id = session nonce │ run  │ number, big-endian      so a session's records sort together, in order
 *
 * A run is the period from one open or resume of the session to the next. A resume first stores a fencing record,
 * called a signature, under the next command id of the previous run. A delayed command with that id is then treated as
 * a duplicate and is not applied.
 */

import { randomBytes } from 'node:crypto';
import type { CallOptions, SessionOptions } from '../../api/options.ts';
import { SESSION_KEY } from '../../api/routing.ts';
import { SynodError } from '../../base/errors.ts';
import { encodeAtomic, encodeOnce, item } from '../../machine/kv/protocol/encode.ts';
import { ONCE_KEPT_MS_MIN, ONCE_KEY, RANGE_REVERSE } from '../../machine/kv/protocol/layout.ts';
import { keyOfKvCommand } from '../../machine/kv/protocol/single-key.ts';
import { type Host, KvCalls } from '../store/kv-calls.ts';
import { withKeyCheck } from '../store/machine-values.ts';
import { checkPayload } from './check-options.ts';

const TOKEN = /^synod-client\.([0-9a-f]{16})\.([\w-]+)$/;
const NONCE_BYTES = 8;
const RUN_BYTES = 3;
const NUMBER_BYTES = 5;
const NUMBER_MAX = 2 ** (8 * NUMBER_BYTES) - 1;
const RUN_MAX = 2 ** (8 * RUN_BYTES) - 1;
/**
 * How long the kv machine keeps the reply to a session's command. The stored replies are the session's only record, so
 * a session that is idle for longer expires.
 */
const KEPT_MS = 86_400_000;
/**
 * Once the client has received a reply, the kv machine needs to keep it only this long beyond the call's deadline, for
 * duplicates that are still in transit. The client shortens the retention of RECEIVED_AT_ONCE replies at a time.
 */
const LATE_MS = ONCE_KEPT_MS_MIN;
const RECEIVED_AT_ONCE = 100;
/**
 * A signature is the record that fences earlier handles of a session. It consists of this marker followed by the random
 * id of the handle that wrote it, or by CLOSED if the session was closed.
 */
const SIGNED = Buffer.from('session\0');
const CLOSED = Buffer.alloc(8);
/**
 * The byte offset of the signature in the reply to the command that stores it. The reply header and two result headers
 * come before it.
 */
const SIGNATURE_AT = 48;
const SIGNED_REPLY_BYTES = 80;

interface SessionAddress {
  /** A key that routes to the session's shard. */
  key: string;
  nonce: Uint8Array;
}

/**
 * Identifies the period from one open or resume of a session to the next. `run` is the sequence number of that period,
 * and `lastApplied + 1` is the number of its first command.
 */
interface SessionRun {
  run: number;
  lastApplied: number;
}

/**
 * A numbered sequence of raw kv commands, from `client.session()`. Another process can resume it.
 *
 * @deprecated Pass an `id` to the writes of `kv(client)`, which makes them safe to repeat.
 */
export class ClientSession {
  /**
   * The token with which the session can be resumed. Store it durably before the first command, and treat it as a
   * secret.
   */
  readonly token: string;
  /** The number of the last command that was applied before this handle was opened; 0 for a new session. */
  readonly lastApplied: number;
  /** The number of the last proposed command. The next command gets the following number. */
  lastNumber: number;
  readonly #calls: KvCalls;
  readonly #place: SessionAddress;
  readonly #run: number;
  #received: number;
  #keptMs = LATE_MS;
  #last: Promise<unknown> = Promise.resolve();
  /** Incremented when a command fails, so that the commands queued after it are not sent. */
  #generation = 0;
  #failure: unknown;
  #isOver = false;

  constructor(calls: KvCalls, place: SessionAddress, { run, lastApplied }: SessionRun) {
    this.#calls = calls;
    this.#place = place;
    this.#run = run;
    this.lastApplied = lastApplied;
    this.lastNumber = lastApplied;
    this.#received = lastApplied;
    this.token = `synod-client.${Buffer.from(place.nonce).toString('hex')}.${Buffer.from(place.key).toString('base64url')}`;
  }

  /** Proposes a kv command in the session's shard. Commands are applied once and in call order, across restarts. */
  async propose(command: Uint8Array, options?: CallOptions): Promise<Uint8Array> {
    if (this.#isOver) throw this.#failure;
    checkPayload(command);
    const generation = this.#generation;
    // The caller may reuse its buffer before the earlier commands have ended.
    const copy = new Uint8Array(command);
    this.lastNumber += 1;
    const number = this.lastNumber;
    const reply = this.#last.then(() => this.#sendInOrder(generation, number, copy, options));
    this.#last = reply.catch(() => {});
    return reply;
  }

  async #sendInOrder(
    generation: number,
    number: number,
    command: Uint8Array,
    options?: CallOptions,
  ): Promise<Uint8Array> {
    if (generation !== this.#generation) throw this.#failure;
    try {
      return await this.#send(number, command, options);
    } catch (error) {
      this.#failure = error;
      this.#generation += 1;
      this.lastNumber = number - 1;
      const { code } = error as SynodError;
      // End the session if it has expired or the command's outcome is unknown. Such a command may still be applied, and
      // a later command could then be applied before it.
      if (code === 'ERR_SYNOD_OUTCOME_UNKNOWN' || code === 'ERR_SYNOD_SESSION_EXPIRED') this.#isOver = true;
      throw error;
    }
  }

  async #send(number: number, command: Uint8Array, options?: CallOptions): Promise<Uint8Array> {
    const { key, nonce } = this.#place;
    const once = encodeOnce(idOf(nonce, this.#run, number), KEPT_MS, command);
    const checked = withKeyCheck(
      { calls: this.#calls, hidesMachineValues: true },
      keyOfKvCommand(command) ?? '',
      options,
    );
    const reply = await this.#calls.propose(key, once, checked);
    if (signatureIn(reply) !== undefined) throw expired();
    this.#keptMs = Math.max(this.#keptMs, LATE_MS + (options?.timeout ?? 0));
    if (number - this.#received > RECEIVED_AT_ONCE) this.#acknowledgeReplies().catch(() => {});
    return reply;
  }

  /**
   * Shortens the time for which the kv machine keeps the oldest replies that this client has received. Only duplicates
   * that are already in transit can still need them.
   */
  #acknowledgeReplies(): Promise<unknown> {
    const { key, nonce } = this.#place;
    const first = this.#received + 1;
    this.#received += RECEIVED_AT_ONCE;
    const ids = Array.from({ length: RECEIVED_AT_ONCE }, (_, i) => idOf(nonce, this.#run, first + i));
    return this.#calls.atomic(key, { operations: ids.map((id) => item.touch(nameOf(id), this.#keptMs)) });
  }

  /** Closes the session permanently. Its token becomes invalid. */
  close(): void {
    if (this.#isOver) return;
    this.detach();
    const { key, nonce } = this.#place;
    // Record in the shard that the session is closed. If that write fails, the session expires within a day anyway.
    void this.#last
      .then(() => sign(this.#calls, key, idOf(nonce, this.#run, this.lastNumber + 1), CLOSED))
      .catch(() => {});
  }

  /** Closes this handle only. The token can resume the session in any process. */
  detach(): void {
    this.#isOver = true;
    this.#failure = new SynodError(
      'ERR_SYNOD_CLOSED',
      'The session is closed. Resume it with its token, or open a new one.',
    );
  }
}

/** Opens a session to the shard of `key`, or resumes the one that `token` names. */
export async function openClientSession(client: Host, options: SessionOptions = {}): Promise<ClientSession> {
  const { key = SESSION_KEY, token, timeout } = options;
  const calls = KvCalls.of(client);
  const callOptions = timeout === undefined ? {} : { timeout };
  const place = token === undefined ? { key, nonce: randomBytes(NONCE_BYTES) } : parseToken(token);
  const last = token === undefined ? { run: 0, lastApplied: 0 } : await lastOf(calls, place, callOptions);
  return new ClientSession(calls, place, await begin(calls, place, last, callOptions));
}

function parseToken(token: string): SessionAddress {
  const [, nonce, key] = TOKEN.exec(token) ?? [];
  if (nonce !== undefined && key !== undefined)
    return { key: Buffer.from(key, 'base64url').toString(), nonce: Buffer.from(nonce, 'hex') };
  throw new SynodError(
    'ERR_SYNOD_CONFIG',
    'Invalid session token. Pass the value of session.token from client.session().',
  );
}

/**
 * Finds where a session left off, by reading the newest reply that the kv machine has stored for it. Returns `run`,
 * which counts how often the session was opened or resumed, and the number of the last applied command.
 */
async function lastOf(calls: KvCalls, { key, nonce }: SessionAddress, options: CallOptions): Promise<SessionRun> {
  const range = { from: nameOf(idOf(nonce, 0, 0)), to: nameOf(idOf(nonce, RUN_MAX, NUMBER_MAX)) };
  const { entries } = await calls.range(key, { ...range, limit: 1, flags: RANGE_REVERSE }, options);
  const last = entries[0];
  if (last === undefined) throw expired();
  const id = Buffer.from(last.key.subarray(ONCE_KEY.length));
  const number = id.readUIntBE(NONCE_BYTES + RUN_BYTES, NUMBER_BYTES);
  const isSigned = signatureIn(last.value) !== undefined;
  return { run: id.readUIntBE(NONCE_BYTES, RUN_BYTES), lastApplied: isSigned ? number - 1 : number };
}

/**
 * Takes over the session by storing a signature under the id of the next command. Delayed commands from earlier handles
 * of the session can then no longer be applied.
 */
async function begin(
  calls: KvCalls,
  { key, nonce }: SessionAddress,
  last: SessionRun,
  options: CallOptions,
): Promise<SessionRun> {
  const own = randomBytes(CLOSED.length);
  let { run, lastApplied } = last;
  for (;;) {
    const signed = signatureIn(await sign(calls, key, idOf(nonce, run, lastApplied + 1), own, options));
    if (signed === undefined) lastApplied += 1;
    else if (signed.equals(CLOSED)) throw expired();
    else run += 1;
    if (signed?.equals(own)) return { run, lastApplied };
  }
}

/**
 * Proposes a command that stores a signature under the idempotency id `id`. If another command has already used that
 * id, no signature is stored, and the promise resolves with that other command's reply.
 */
function sign(
  calls: KvCalls,
  key: string,
  id: Uint8Array,
  own: Uint8Array,
  options?: CallOptions,
): Promise<Uint8Array> {
  const at = nameOf(id);
  const command = encodeAtomic([], [item.put(at, Buffer.concat([SIGNED, own])), item.get(at), item.delete(at)]);
  return calls.propose(key, encodeOnce(id, KEPT_MS, command), options);
}

/**
 * If `reply` comes from a command that stored a signature, returns the id of the session handle that wrote it.
 * Otherwise returns undefined.
 */
function signatureIn(reply: Uint8Array): Buffer | undefined {
  const signature = Buffer.from(reply.subarray(SIGNATURE_AT));
  const isSigned = reply.length === SIGNED_REPLY_BYTES && signature.subarray(0, SIGNED.length).equals(SIGNED);
  return isSigned ? signature.subarray(SIGNED.length, SIGNED.length + CLOSED.length) : undefined;
}

function idOf(nonce: Uint8Array, run: number, number: number): Buffer {
  const id = Buffer.alloc(NONCE_BYTES + RUN_BYTES + NUMBER_BYTES);
  id.set(nonce);
  id.writeUIntBE(run, NONCE_BYTES, RUN_BYTES);
  id.writeUIntBE(number, NONCE_BYTES + RUN_BYTES, NUMBER_BYTES);
  return id;
}

/** Returns the key under which the kv machine stores the reply to the command with this id. */
const nameOf = (id: Uint8Array): Uint8Array => Buffer.concat([Uint8Array.from(ONCE_KEY), id]);

const expired = (): SynodError =>
  new SynodError(
    'ERR_SYNOD_SESSION_EXPIRED',
    'The session was closed, was resumed elsewhere, or has been idle for a day. Its unanswered commands may have been applied: read the state before you repeat them in a new session.',
  );
