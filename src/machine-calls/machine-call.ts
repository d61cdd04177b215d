/**
 * Proposes a command with the options of a public `propose`, embedded or remote. A command with an `id` is sent as a
 * request (wire/kv/request), which the shard applies once.
 */

import { inspect, types } from 'node:util';
import {
  BYTES_RECEIVER,
  callCommand,
  type Decode,
  limitOptions,
  newPromise,
  type PromiseReceiver,
  type Receiver,
  type Resolve,
  type Sender,
  senderOf,
  takeResolve,
} from '../api/calls.ts';
import { checkOptionNames } from '../api/option-names.ts';
import type { CommandOptions } from '../api/options.ts';
import { OPTION_NAMES } from '../api/options.ts';
import { partitionOf } from '../api/partitions.ts';
import { replyOrder } from '../api/reply-order.ts';
import { type Routing, routeHashOf, tagOf } from '../api/routing.ts';
import { SynodError } from '../base/errors.ts';
import { readUtf8 } from '../base/utf8.ts';
import {
  type Call,
  commandIdBytes,
  hashCommandId,
  IDS_KEPT_MS_DEFAULT,
  idReused,
  replyEvicted,
} from '../store/command-ids.ts';
import { type ByteHost, KvCalls } from '../store/kv-calls.ts';
import { FIRST_ENTRY_AT, isAtomic, LENGTH_BYTES } from '../wire/atomic-protocol.ts';
import { fingerprintOf } from '../wire/kv/encode.ts';
import {
  FINGERPRINT_BYTES,
  KV_ID_REUSED,
  KV_REPLY_EVICTED,
  KV_SKIPPED,
  ONCE_ID_BYTES,
  SIDECAR_PREFIX_BYTES,
} from '../wire/kv/layout.ts';
import {
  beginRequest,
  encodeRequest,
  REQUEST_FINGERPRINT_AT,
  REQUEST_HEADER_BYTES,
  REQUEST_ID_AT,
  REQUEST_REPLY_HEADER_BYTES,
} from '../wire/kv/request.ts';
import { writeSha256 } from '../wire/kv/sha256.ts';
import { startsWithMark } from '../wire/kv/sidecar-mark.ts';
import { KV_OK } from '../wire/kv/single-key.ts';
import { extensionBytes, KEYED_HEADER_BYTES, keyEnd, type TypedProtocol } from '../wire/typed-protocol.ts';

const IDS_KEPT_MS_MAX = 2 ** 40;

const show = (value: unknown): string => inspect(value, { depth: 0, maxStringLength: 60 });
const invalid = (text: string): SynodError => new SynodError('ERR_SYNOD_CONFIG', text);

/**
 * Returns the id in the options of `propose`, if any. `timeout` and `signal` are checked when the command is sent.
 *
 * @throws {SynodError} `ERR_SYNOD_CONFIG` if an option is unknown or invalid.
 */
export function checkedId(options: CommandOptions | undefined): string | undefined {
  if (options === undefined || options === null) return undefined;
  checkOptionNames('propose', options, OPTION_NAMES.command);
  const { id, idsKeptMs } = options;
  if (id !== undefined && (typeof id !== 'string' || id === ''))
    throw invalid(`Invalid id: expected a non-empty string, got ${show(id)}.`);
  if (idsKeptMs === undefined) return id;
  if (id === undefined) throw invalid('idsKeptMs has no effect without an id.');
  if (!Number.isInteger(idsKeptMs) || idsKeptMs < 1 || idsKeptMs > IDS_KEPT_MS_MAX)
    throw invalid(`Invalid idsKeptMs: expected a positive whole number of milliseconds, got ${show(idsKeptMs)}.`);
  return id;
}

/** If the codec cannot encode a command with an id, its error is the one that the caller gets. */
function encodeWithId(protocol: TypedProtocol, key: string, command: unknown): Uint8Array {
  try {
    return protocol.encodeCommand(key, command);
  } catch (error) {
    protocol.encodeInput(command);
    throw error;
  }
}

/** Proposes a value to a `defineMachine` machine. `receiver` decodes the machine's reply. */
export function proposeValue(
  sender: Sender,
  protocol: TypedProtocol,
  receiver: PromiseReceiver<unknown>,
  key: string,
  command: unknown,
  options: CommandOptions | undefined,
): Promise<unknown> {
  try {
    const id = checkedId(options);
    if (id === undefined) return callCommand(sender, key, protocol.encodeCommand(key, command), receiver, options);
    const { idsKeptMs = IDS_KEPT_MS_DEFAULT } = options as CommandOptions;
    // A retry is recognized by what the caller passed, because a schema may add a different default each time.
    const fingerprint = protocol.hasSchema ? fingerprintOf(protocol.encodeInput(command)) : undefined;
    const bytes = encodeWithId(protocol, key, command);
    const valueAt = REQUEST_HEADER_BYTES + protocol.valueAt(bytes);
    const request = beginRequest(idsKeptMs, bytes, routeHashOf(key));
    if (fingerprint === undefined) writeSha256(request, valueAt, request, REQUEST_FINGERPRINT_AT, FINGERPRINT_BYTES);
    else request.set(fingerprint, REQUEST_FINGERPRINT_AT);
    const owner = protocol.isPartitioned ? key : tagOrNone(key);
    writeSha256(commandIdBytes(id, owner), 0, request, REQUEST_ID_AT, ONCE_ID_BYTES);
    return sendRequest(sender, key, request, receiver, options as CommandOptions);
  } catch (error) {
    return Promise.reject(error);
  }
}

/**
 * Proposes bytes to any machine. If `command` was derived from what a caller sent, pass that as `input`: a repetition is
 * recognized by it, because a schema may add a different default each time.
 */
export function proposeBytes(
  host: ByteHost,
  key: string,
  command: Uint8Array,
  options: CommandOptions | undefined,
  input?: Uint8Array,
): Promise<Uint8Array> {
  try {
    if (checkedId(options) === undefined || !types.isUint8Array(command))
      return callCommand(senderOf(host), key, command, BYTES_RECEIVER, options);
    const copy = new Uint8Array(command);
    return KvCalls.of(host).inOrder(
      (routing) => proposeNamed(host, routing, key, copy, input ?? copy, options as CommandOptions),
      options,
    );
  } catch (error) {
    return Promise.reject(error);
  }
}

/** Like `proposeBytes` with an id, for bytes that are only a value. `sender` adds the routing key to the request. */
export function proposeNamedValue(
  host: ByteHost,
  sender: Pick<Sender, 'sendCommand'>,
  key: string,
  value: Uint8Array,
  options: CommandOptions,
): Promise<Uint8Array> {
  const [calls, copy] = [KvCalls.of(host), new Uint8Array(value)];
  return calls.inOrder(({ isKvBeside, isPartitioned }) => {
    if (isKvBeside !== true) return calls.propose(key, copy, options);
    const request = requestOf(key, isPartitioned && key, copy, copy, options);
    return sendRequest(sender, key, request, BYTES_RECEIVER, options);
  }, options);
}

function proposeNamed(
  host: ByteHost,
  { isKvBeside, isPartitioned }: Routing,
  key: string,
  command: Uint8Array,
  input: Uint8Array,
  options: CommandOptions,
): Promise<Uint8Array> {
  const isMarked = startsWithMark(command);
  if (isKvBeside !== true || isMarked)
    return KvCalls.of(host).propose(key, isMarked ? command.subarray(SIDECAR_PREFIX_BYTES) : command, options);
  const owner = isPartitioned ? ownerOfId(command) : undefined;
  return sendRequest(senderOf(host), key, requestOf(key, owner, command, input, options), BYTES_RECEIVER, options);
}

function requestOf(
  key: string,
  owner: string | undefined,
  command: Uint8Array,
  input: Uint8Array,
  { id = '', idsKeptMs = IDS_KEPT_MS_DEFAULT }: CommandOptions,
): Uint8Array {
  const hash = hashCommandId(id, owner ?? tagOrNone(key));
  return encodeRequest(hash, fingerprintOf(input), idsKeptMs, command, routeHashOf(owner ?? key));
}

/** With partitions, a command's id belongs to the whole key in its payload, and a transaction's id to its partition. */
function ownerOfId(command: Uint8Array): string | undefined {
  const hasEntries = isAtomic(command);
  const entryAt = hasEntries ? FIRST_ENTRY_AT + LENGTH_BYTES : 0;
  const at = entryAt + extensionBytes(command, entryAt, command.length - entryAt, true);
  const end = keyEnd(command, at, command.length);
  if (end < 0) return undefined;
  const key = readUtf8(command, at + KEYED_HEADER_BYTES, end);
  return hasEntries ? partitionOf(key) : key;
}

/** An invalid key is left for the call to refuse. */
const tagOrNone = (key: string): string => (typeof key === 'string' ? tagOf(key) : '');

function sendRequest<Value>(
  sender: Pick<Sender, 'sendCommand'>,
  key: string,
  request: Uint8Array,
  { decode }: PromiseReceiver<Value>,
  options: CommandOptions,
): Promise<Value> {
  const { id = '' } = options;
  const limits = limitOptions(options);
  const promise = newPromise<unknown>();
  const call: Call = isAtomic(request, REQUEST_HEADER_BYTES) ? 'transaction' : 'command';
  sender.sendCommand(key, request, REQUEST_RECEIVER, { resolve: takeResolve<unknown>(), decode, id, call }, limits);
  return promise as Promise<Value>;
}

interface PendingRequest {
  resolve: Resolve<unknown>;
  decode: Decode<unknown>;
  id: string;
  call: Call;
}

const REQUEST_RECEIVER: Receiver<PendingRequest> = {
  keepsOrder: true,
  reply(call, bytes, offset, length) {
    try {
      if (bytes[offset] !== KV_OK) throw refusal(bytes[offset], call);
      const value = call.decode(bytes, offset + REQUEST_REPLY_HEADER_BYTES, length - REQUEST_REPLY_HEADER_BYTES);
      replyOrder.resolve(call.resolve, value);
    } catch (error) {
      REQUEST_RECEIVER.fail(call, error);
    }
  },
  fail: (call, error) => call.resolve(Promise.reject(error)),
};

function refusal(status: number, { id, call }: PendingRequest): SynodError {
  if (status === KV_ID_REUSED) return idReused(call, id);
  if (status === KV_REPLY_EVICTED) return replyEvicted(call, id);
  if (status === KV_SKIPPED)
    return new SynodError(
      'ERR_SYNOD_OUTCOME_UNKNOWN',
      `The partition has been dropped, and the ${call} with the id ${show(id)} may have been applied before that. ` +
        'Repeat it with the same id only if it is meant for the new partition.',
    );
  const text = 'A command with an id needs this release of Synod, and the machine, on every node. Nothing was done.';
  return new SynodError('ERR_SYNOD_UPGRADING', text);
}
