/**
 * A session over HTTP that outlives the process of its client: commands of the kv machine under a token and numbers, one after the other. The machine keeps the reply to each
 * for a while, so that a repeated one is answered from memory, and the newest number tells who resumes what took effect.
 *
 *   id of a command = nonce of the session │ life │ number, high byte first          so that all of a session stand together, in order
 *
 * Whoever resumes signs for the next number of the life before. If a command of that life arrives later it finds the signature, and is not done.
 */

import { randomBytes } from 'node:crypto';
import type { ProposeOptions, SessionOptions } from '../../api/options.ts';
import { SESSION_KEY } from '../../api/routing.ts';
import { SynodError } from '../../base/errors.ts';
import { encodeAtomic, encodeOnce, item } from '../../machine/kv/protocol/encode.ts';
import { ONCE_KEY, RANGE_REVERSE } from '../../machine/kv/protocol/layout.ts';
import { type Host, KvCalls } from '../store/kv-calls.ts';

const TOKEN = /^synod-client\.([0-9a-f]{16})\.([\w-]+)$/;
const NONCE_BYTES = 8;
const LIFE_BYTES = 3;
const NUMBER_BYTES = 5;
const NUMBER_MAX = 2 ** (8 * NUMBER_BYTES) - 1;
const LIFE_MAX = 2 ** (8 * LIFE_BYTES) - 1;
/** Who is away for longer finds its session expired. */
const KEPT_MS = 86_400_000;
/** Replies that were received are kept this long beyond the deadline of their calls, for what is still on its way; told so many at a time. */
const LATE_MS = 120_000;
const RECEIVED_AT_ONCE = 100;
/** A signature: a text that says so, and who signed; CLOSED where nobody can sign again. */
const SIGNED = Buffer.from('session\0');
const CLOSED = Buffer.alloc(8);
/** Where it stands in the reply to the command that signs, behind two heads of results. */
const SIGNATURE_AT = 48;
const SIGNED_REPLY_BYTES = 80;

interface Place {
  /** Of its shard. */
  key: string;
  nonce: Uint8Array;
}

/** One life of a session: from here on its numbers go up. */
interface Life {
  life: number;
  lastApplied: number;
}

export class ClientSession {
  /** Keep it in a safe place before the first command: who has it can go on with the session. */
  readonly token: string;
  /** How many commands of earlier lives were applied: the number of the last one, 0 for a new session. */
  readonly lastApplied: number;
  /** Number of the last command proposed; the next one gets the number behind it. */
  lastNumber: number;
  readonly #calls: KvCalls;
  readonly #place: Place;
  readonly #life: number;
  #received: number;
  #keptMs = LATE_MS;
  #last: Promise<unknown> = Promise.resolve();
  /** Rises where a command was not done: those that waited behind it are not sent either. */
  #generation = 0;
  #failure: unknown;
  #isOver = false;

  constructor(calls: KvCalls, place: Place, { life, lastApplied }: Life) {
    this.#calls = calls;
    this.#place = place;
    this.#life = life;
    this.lastApplied = lastApplied;
    this.lastNumber = lastApplied;
    this.#received = lastApplied;
    this.token = `synod-client.${Buffer.from(place.nonce).toString('hex')}.${Buffer.from(place.key).toString('base64url')}`;
  }

  /** As `propose` of the client, for a command of `kv` in the session's shard: applied once, in the order of the calls, across restarts of this process. */
  propose(command: Uint8Array, options?: ProposeOptions): Promise<Uint8Array> {
    if (this.#isOver) return Promise.reject(this.#failure);
    const generation = this.#generation;
    this.lastNumber += 1;
    const number = this.lastNumber;
    const reply = this.#last.then(() => this.#inTurn(generation, number, command, options));
    this.#last = reply.catch(() => {});
    return reply;
  }

  async #inTurn(
    generation: number,
    number: number,
    command: Uint8Array,
    options?: ProposeOptions,
  ): Promise<Uint8Array> {
    if (generation !== this.#generation) throw this.#failure;
    try {
      return await this.#send(number, command, options);
    } catch (error) {
      this.#failure = error;
      this.#generation += 1;
      this.lastNumber = number - 1;
      const { code } = error as SynodError;
      // It may still arrive: whatever followed now could come before it.
      if (code === 'ERR_SYNOD_OUTCOME_UNKNOWN' || code === 'ERR_SYNOD_SESSION_EXPIRED') this.#isOver = true;
      throw error;
    }
  }

  async #send(number: number, command: Uint8Array, options?: ProposeOptions): Promise<Uint8Array> {
    const { key, nonce } = this.#place;
    const once = encodeOnce(idOf(nonce, this.#life, number), KEPT_MS, command);
    const reply = await this.#calls.proposeUpgraded(key, once, options);
    if (signatureIn(reply) !== undefined) throw expired();
    this.#keptMs = Math.max(this.#keptMs, LATE_MS + (options?.timeout ?? 0));
    if (number - this.#received > RECEIVED_AT_ONCE) this.#tellReceived().catch(() => {});
    return reply;
  }

  /** Of the oldest replies: nobody asks for them again but who sent the command already. */
  #tellReceived(): Promise<unknown> {
    const { key, nonce } = this.#place;
    const first = this.#received + 1;
    this.#received += RECEIVED_AT_ONCE;
    const ids = Array.from({ length: RECEIVED_AT_ONCE }, (_, i) => idOf(nonce, this.#life, first + i));
    return this.#calls.atomic(key, { operations: ids.map((id) => item.touch(nameOf(id), this.#keptMs)) });
  }

  /** Ends it for good: the token is worth nothing any more. */
  close(): void {
    if (this.#isOver) return;
    this.detach();
    const { key, nonce } = this.#place;
    // Where it cannot be told it goes by itself, within a day.
    void this.#last
      .then(() => sign(this.#calls, key, idOf(nonce, this.#life, this.lastNumber + 1), CLOSED))
      .catch(() => {});
  }

  /** Lets go of it: the token resumes it, here or in another process. */
  detach(): void {
    this.#isOver = true;
    this.#failure = new SynodError(
      'ERR_SYNOD_CLOSED',
      'The session is closed: resume it by its token, or open another.',
    );
  }
}

/** Opens a session for the shard of `key`; with a `token` the one that it names goes on. */
export async function openClientSession(client: Host, options: SessionOptions = {}): Promise<ClientSession> {
  const { key = SESSION_KEY, token, timeout } = options;
  const calls = KvCalls.of(client);
  const calling = timeout === undefined ? {} : { timeout };
  const place = token === undefined ? { key, nonce: randomBytes(NONCE_BYTES) } : placeOf(token);
  const last = token === undefined ? { life: 0, lastApplied: 0 } : await lastOf(calls, place, calling);
  return new ClientSession(calls, place, await begin(calls, place, last, calling));
}

function placeOf(token: string): Place {
  const [, nonce, key] = TOKEN.exec(token) ?? [];
  if (nonce !== undefined && key !== undefined)
    return { key: Buffer.from(key, 'base64url').toString(), nonce: Buffer.from(nonce, 'hex') };
  throw new SynodError(
    'ERR_SYNOD_CONFIG',
    'token: that is no token of a client session; allowed is what session.token gave.',
  );
}

/** The last command of the session that the machine knows, or the signature before it. */
async function lastOf(calls: KvCalls, { key, nonce }: Place, options: ProposeOptions): Promise<Life> {
  const range = { from: nameOf(idOf(nonce, 0, 0)), to: nameOf(idOf(nonce, LIFE_MAX, NUMBER_MAX)) };
  const { entries } = await calls.range(key, { ...range, limit: 1, flags: RANGE_REVERSE }, options);
  const last = entries[0];
  if (last === undefined) throw expired();
  const id = Buffer.from(last.key.subarray(ONCE_KEY.length));
  const number = id.readUIntBE(NONCE_BYTES + LIFE_BYTES, NUMBER_BYTES);
  const isSigned = signatureIn(last.value) !== undefined;
  return { life: id.readUIntBE(NONCE_BYTES, LIFE_BYTES), lastApplied: isSigned ? number - 1 : number };
}

/** Signs behind the last command that took effect, so that no other of earlier lives does. */
async function begin(calls: KvCalls, { key, nonce }: Place, last: Life, options: ProposeOptions): Promise<Life> {
  const own = randomBytes(CLOSED.length);
  let { life, lastApplied } = last;
  for (;;) {
    const signed = signatureIn(await sign(calls, key, idOf(nonce, life, lastApplied + 1), own, options));
    if (signed === undefined) lastApplied += 1;
    else if (signed.equals(CLOSED)) throw expired();
    else life += 1;
    if (signed?.equals(own)) return { life, lastApplied };
  }
}

/** Resolves with the reply to whatever came first under this id. */
function sign(
  calls: KvCalls,
  key: string,
  id: Uint8Array,
  own: Uint8Array,
  options?: ProposeOptions,
): Promise<Uint8Array> {
  const at = nameOf(id);
  const command = encodeAtomic([], [item.put(at, Buffer.concat([SIGNED, own])), item.get(at), item.delete(at)]);
  return calls.proposeUpgraded(key, encodeOnce(id, KEPT_MS, command), options);
}

/** Who signed, where a reply is that to a signature. */
function signatureIn(reply: Uint8Array): Buffer | undefined {
  const signature = Buffer.from(reply.subarray(SIGNATURE_AT));
  const isSigned = reply.length === SIGNED_REPLY_BYTES && signature.subarray(0, SIGNED.length).equals(SIGNED);
  return isSigned ? signature.subarray(SIGNED.length, SIGNED.length + CLOSED.length) : undefined;
}

function idOf(nonce: Uint8Array, life: number, number: number): Buffer {
  const id = Buffer.alloc(NONCE_BYTES + LIFE_BYTES + NUMBER_BYTES);
  id.set(nonce);
  id.writeUIntBE(life, NONCE_BYTES, LIFE_BYTES);
  id.writeUIntBE(number, NONCE_BYTES + LIFE_BYTES, NUMBER_BYTES);
  return id;
}

/** The key under which the machine keeps the reply. */
const nameOf = (id: Uint8Array): Uint8Array => Buffer.concat([Uint8Array.from(ONCE_KEY), id]);

const expired = (): SynodError =>
  new SynodError(
    'ERR_SYNOD_SESSION_EXPIRED',
    'The session is unknown: it was closed, went on elsewhere, or was idle for a day. What it had in flight may or may not have taken effect: read before you repeat it in a new session.',
  );
