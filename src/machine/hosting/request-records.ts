/**
 * Applies each request (wire/kv/request) once. The first reply is kept in the kv machine's log of ids, or before
 * ID_LOG_FROM as an ordinary entry. It expires, and survives snapshots and resharding, like the reply to a write of the store.
 *
 *   record   fingerprint, 8 bytes │ 1 if the reply was kept │ the reply's digested length │ 0 0 │ the machine's reply
 *
 * From RULES_07 on, the record of a request that has a routing hash keeps it, so that resharding need not copy it:
 *
 *   record   ROUTED_ID │ hash │ 1 if the reply was kept │ its digested length │ 1 0 │ fingerprint │ the machine's reply
 *
 * From DROPS_FROM on, a partition's records have the first form, under keys with its name (wire/kv/partition-format).
 */

import { partitionEnd } from '../../api/partitions.ts';
import type { StateMachine } from '../../api/state-machine.ts';
import { fromWords } from '../../base/bits.ts';
import {
  DROPS_FROM,
  ID_LOG_FROM,
  NUMBERED_REQUESTS_FROM,
  ROUTED_IDS_FROM,
  UNUSED_ID_REPLIES_FROM,
} from '../../base/rules.ts';
import { ATOMIC_DONE, FIRST_ENTRY_AT, isAtomic, LENGTH_BYTES } from '../../wire/atomic-protocol.ts';
import {
  FINGERPRINT_BYTES,
  IDEMPOTENT_HEADER_BYTES,
  ITEM_PUT,
  KV_ID_REUSED,
  KV_REPLY_EVICTED,
  KV_SKIPPED,
  KV_VERSION_REQUIRED,
  ONCE_HEADER_BYTES,
  ONCE_ID_BYTES,
  ONCE_REPLY_BYTES_MAX,
  RESERVED_BYTES,
  ROUTED_ID,
} from '../../wire/kv/layout.ts';
import { LOGGED_ID_AT, LOGGED_TAG_AT, LOGGED_TAG_BYTES_MAX } from '../../wire/kv/logged-ids.ts';
import { TAG_BYTES_MAX } from '../../wire/kv/partition-format.ts';
import { ID_UNUSED_AT, KV_REQUEST, REQUEST_REPLY_HEADER_BYTES } from '../../wire/kv/request.ts';
import { keptBitsIn, NUMBER_WORD, numberIn } from '../../wire/kv/request-numbers.ts';
import { reservedKey } from '../../wire/kv/reserved-keys.ts';
import { RESERVED_PARTITION_ID } from '../../wire/kv/reserved-kinds.ts';
import { KV_MALFORMED, KV_OK } from '../../wire/kv/single-key.ts';
import { extensionBytes, KEYED_HEADER_BYTES, keyEnd } from '../../wire/typed-protocol.ts';
import { isLength } from '../command-batch.ts';
import type { HostedCommand, HostedReply } from '../hosted-machine.ts';
import { copyWords } from '../kv/block.ts';
import { newIdKey } from '../kv/id-log.ts';
import type { KvRecords } from '../kv/records.ts';
import { copyPadded, Region, regionOf } from '../kv/region.ts';
import { KeyBuffer, type KvPort } from '../kv-port.ts';
import { isNewNumber, noteNumber, wasDropped } from './late-copies.ts';

const ID_AT = ONCE_HEADER_BYTES - ONCE_ID_BYTES;
const KEPT_MS_WORD = 8;
const KEPT_MS_MAX = 2 ** 52;
const IS_KEPT_AT = FINGERPRINT_BYTES;
const DIGESTED_AT = IS_KEPT_AT + 1;
const IS_ROUTED_AT = IS_KEPT_AT + 2;
const REPLY_AT = FINGERPRINT_BYTES + 4;
const ROUTED_REPLY_AT = REPLY_AT + FINGERPRINT_BYTES;

/** The keys of the current request's record: in the log, and as an ordinary entry. */
const loggedKey = newIdKey();
/** It is 0 if the record does not belong in the log. */
let loggedLength = 0;
const sharedKey = new KeyBuffer(reservedKey(0, ONCE_ID_BYTES));
const partitionKey = new KeyBuffer(reservedKey(RESERVED_PARTITION_ID, 0));
const loggedKeyRegion = new Region(loggedKey);
const partitionKeyRegion = new Region(partitionKey.words);
/** The memory of the last reply. `regionOf` remembers only one region, which the machine's writes need. */
let replies = loggedKeyRegion;

/** Writes the request's partition and id to `partitionKey`. Returns false if it has no partition that fits there. */
function setPartitionKey({ bytes, offset, length }: HostedCommand): boolean {
  const end = offset + length;
  const first = offset + IDEMPOTENT_HEADER_BYTES;
  const entryAt = isAtomic(bytes, first, end - first) ? first + FIRST_ENTRY_AT + LENGTH_BYTES : first;
  const at = entryAt + extensionBytes(bytes, entryAt, end - entryAt, true);
  const from = at + KEYED_HEADER_BYTES;
  const to = keyEnd(bytes, at, end);
  const tagBytes = to < 0 ? -1 : partitionEnd(bytes, from, to) - from;
  if (tagBytes < 0 || tagBytes > TAG_BYTES_MAX) return false;
  const target = partitionKey.bytes;
  partitionKey.length = RESERVED_BYTES + tagBytes + ONCE_ID_BYTES;
  partitionKey.words[partitionKey.length >> 2] = 0;
  for (let i = 0; i < tagBytes; i++) target[RESERVED_BYTES + i] = bytes[from + i];
  for (let i = 0; i < ONCE_ID_BYTES; i++) target[RESERVED_BYTES + tagBytes + i] = bytes[offset + ID_AT + i];
  return true;
}

/** Writes the request's id and `tagBytes` of `partitionKey` to `loggedKey`, and returns its length. */
function setLoggedKey({ words, offset }: HostedCommand, tagBytes: number): number {
  copyWords(words, (offset + ID_AT) >> 2, ONCE_ID_BYTES / 4, loggedKey, LOGGED_ID_AT / 4);
  if (tagBytes > 0) copyPadded(partitionKeyRegion, RESERVED_BYTES, loggedKeyRegion, LOGGED_TAG_AT, tagBytes);
  return LOGGED_TAG_AT + tagBytes;
}

function findEntry({ store }: KvRecords, key: KeyBuffer): number {
  return store.find(key.words, 0, key.length, store.hash(key.words, 0, key.length));
}

function findLive(records: KvRecords, key: KeyBuffer, logTimeMs: number): number {
  const block = findEntry(records, key);
  return block === 0 || records.isExpired(block, logTimeMs) ? 0 : block;
}

/** Returns the address of the request's record if that is an ordinary entry, or 0. */
function findOrdinary(records: KvRecords, hasPartition: boolean, logTimeMs: number): number {
  if (!hasPartition) return findLive(records, sharedKey, logTimeMs);
  const block = findLive(records, partitionKey, logTimeMs);
  // A record from before DROPS_FROM has no tag, so it does not count while a drop has yet to remove it.
  if (block !== 0 || records.drops.find(partitionKey.bytes, RESERVED_BYTES, partitionKey.length) !== 0) return block;
  return findLive(records, sharedKey, logTimeMs);
}

function numberOf({ words, offset, rules }: HostedCommand): number {
  return rules >= NUMBERED_REQUESTS_FROM ? numberIn(words[(offset >> 2) + NUMBER_WORD]) : 0;
}

function keptMsOf(command: HostedCommand): number {
  const word = (command.offset >> 2) + KEPT_MS_WORD;
  const high = command.words[word + 1];
  return fromWords(command.words[word], numberOf(command) === 0 ? high : keptBitsIn(high));
}

/** True if a command, whose sidecar mark has been skipped, is a well-formed request. */
export function holdsRequest(command: HostedCommand): boolean {
  if (command.length < IDEMPOTENT_HEADER_BYTES || command.bytes[command.offset] !== KV_REQUEST) return false;
  const keptMs = keptMsOf(command);
  return keptMs > 0 && keptMs <= KEPT_MS_MAX;
}

/** Writes the keys of the request's record. Returns true if the ordinary one is `partitionKey`. */
function setKeys(command: HostedCommand, machine: { readonly isPartitioned?: boolean }): boolean {
  const { words, offset, rules } = command;
  const keyWords = sharedKey.words;
  for (let i = 0; i < ONCE_ID_BYTES / 4; i++) keyWords[RESERVED_BYTES / 4 + i] = words[((offset + ID_AT) >> 2) + i];
  const hasPartition = rules >= DROPS_FROM && machine.isPartitioned === true && setPartitionKey(command);
  const tagBytes = hasPartition ? partitionKey.length - sharedKey.length : 0;
  const isLogged = rules >= ID_LOG_FROM && tagBytes <= LOGGED_TAG_BYTES_MAX;
  loggedLength = isLogged ? setLoggedKey(command, tagBytes) : 0;
  return hasPartition;
}

/** Answers a repetition, whose keys have been set. Returns false if the id has no record. */
function answerRepetition(
  records: KvRecords,
  hasPartition: boolean,
  request: HostedCommand,
  reply: HostedReply,
): boolean {
  const { store } = records;
  const { bytes, offset, logTimeMs } = request;
  let block = loggedLength > 0 ? records.findId(loggedKey, loggedLength, logTimeMs) : 0;
  if (block === 0 && store.recordCount > 0) block = findOrdinary(records, hasPartition, logTimeMs);
  if (block === 0) return false;
  const from = 4 * store.valueAt(block);
  const found = store.region(block).bytes.subarray(from, from + store.valueLength(block));
  repeat(found, bytes.subarray(offset + ONCE_HEADER_BYTES, offset + ONCE_HEADER_BYTES + FINGERPRINT_BYTES), reply);
  return true;
}

/** Answers a request that was sent as a query (wire/kv/id-lookup). */
export function lookUpRequest(
  records: KvRecords,
  machine: { readonly isPartitioned?: boolean },
  query: HostedCommand,
  reply: HostedReply,
): void {
  if (!answerRepetition(records, setKeys(query, machine), query, reply)) finish(reply, KV_MALFORMED, 0, 0);
}

/** Passes the request's command to `machine` if its id is new, and otherwise repeats the first reply. */
export function applyRequest(
  port: KvPort,
  machine: Pick<StateMachine, 'apply'> & { readonly isPartitioned?: boolean },
  command: HostedCommand,
  reply: HostedReply,
): void {
  const { words, offset, logTimeMs, rules } = command;
  const keptMs = keptMsOf(command);
  const fingerprintWord = (offset + ONCE_HEADER_BYTES) >> 2;
  const hasPartition = setKeys(command, machine);
  const key = hasPartition ? partitionKey : sharedKey;
  const number = numberOf(command);
  const isNumbered = hasPartition && number > 0;
  // A trial notes its number last, so that the refused commands of ever new senders leave no records.
  const unnoted = isNumbered && command.fullness ? { ...command } : undefined;
  // The first attempt at an interrupted command has noted its number, which must not make it a copy of itself.
  const isFirst = port.direct.pager?.call.isRepeated !== true;
  const mayBeCopy = isNumbered && isFirst && !(unnoted ? isNewNumber : noteNumber)(port, command, number, keptMs);
  const { records } = port.direct;
  const { store } = records;
  const isLogged = loggedLength > 0;
  if (answerRepetition(records, hasPartition, command, reply)) {
    if (unnoted !== undefined) noteNumber(port, unnoted, number, keptMs);
    return;
  }
  if (mayBeCopy && wasDropped(port, key.bytes.subarray(RESERVED_BYTES, key.length - ONCE_ID_BYTES), logTimeMs)) {
    finish(reply, KV_SKIPPED, 0, 0);
    return;
  }
  command.offset += IDEMPOTENT_HEADER_BYTES;
  command.length -= IDEMPOTENT_HEADER_BYTES;
  reply.offset += REQUEST_REPLY_HEADER_BYTES;
  reply.capacity -= REQUEST_REPLY_HEADER_BYTES;
  const { offset: at, capacity } = reply;
  try {
    machine.apply(command, reply);
  } finally {
    reply.offset = at - REQUEST_REPLY_HEADER_BYTES;
    reply.capacity = capacity + REQUEST_REPLY_HEADER_BYTES;
  }
  const { length, digestedLength = 0 } = reply;
  if (reply.isRetryable === true) {
    finish(reply, KV_OK, length, digestedLength);
    // An empty transaction succeeds without a record.
    if (rules >= UNUSED_ID_REPLIES_FROM && reply.bytes[at] !== ATOMIC_DONE)
      reply.bytes[reply.offset + ID_UNUSED_AT] = 1;
    return;
  }
  if (unnoted !== undefined) noteNumber(port, unnoted, number, keptMs);
  const isKept = isLength(length, ONCE_REPLY_BYTES_MAX);
  const keptLength = isKept ? length : 0;
  const route = rules >= ROUTED_IDS_FROM && !hasPartition && number === 0 ? words[(offset >> 2) + 1] : 0;
  const headBytes = route === 0 ? REPLY_AT : ROUTED_REPLY_AT;
  let target: Region;
  let recordAt: number;
  if (isLogged) {
    port.buffers.request.logTimeMs = logTimeMs;
    port.requireVersion(KV_VERSION_REQUIRED);
    const block = records.addId(loggedKey, loggedLength, headBytes + keptLength, logTimeMs, keptMs);
    target = store.region(block);
    recordAt = 4 * store.valueAt(block);
  } else {
    port.begin(logTimeMs, true);
    target = regionOf(port.buffers.request.words);
    recordAt = port.add(ITEM_PUT, key, headBytes + keptLength, keptMs);
  }
  const record = target.words;
  if (route !== 0) {
    record[recordAt >> 2] = ROUTED_ID;
    record[(recordAt >> 2) + 1] = route;
  }
  const storedWord = (route === 0 ? recordAt : recordAt + REPLY_AT) >> 2;
  record[storedWord] = words[fingerprintWord];
  record[storedWord + 1] = words[fingerprintWord + 1];
  record[(recordAt + IS_KEPT_AT) >> 2] =
    (isKept ? 1 : 0) | ((digestedLength & 0xff) << 8) | (route === 0 ? 0 : 1 << 16);
  if (replies.words !== reply.words) replies = regionOf(reply.words);
  copyPadded(replies, at, target, recordAt + headBytes, keptLength);
  if (!isLogged) {
    port.commit();
    store.countRequest(findEntry(records, key), 1);
  }
  finish(reply, KV_OK, isLength(length, capacity) ? length : reply.capacity, digestedLength);
}

function repeat(record: Uint8Array, fingerprint: Uint8Array, reply: HostedReply): void {
  const isRouted = record[0] === ROUTED_ID && record[IS_ROUTED_AT] === 1;
  const [fingerprintAt, replyAt] = isRouted ? [REPLY_AT, ROUTED_REPLY_AT] : [0, REPLY_AT];
  if (fingerprint.some((byte, at) => record[fingerprintAt + at] !== byte)) finish(reply, KV_ID_REUSED, 0, 0);
  else if (record[IS_KEPT_AT] !== 1 || record.length > replyAt + ONCE_REPLY_BYTES_MAX)
    finish(reply, KV_REPLY_EVICTED, 0, 0);
  else {
    reply.bytes.set(record.subarray(replyAt), reply.offset + REQUEST_REPLY_HEADER_BYTES);
    finish(reply, KV_OK, record.length - replyAt, record[DIGESTED_AT]);
  }
}

function finish(reply: HostedReply, status: number, length: number, digestedLength: number): void {
  reply.words[reply.offset >> 2] = status;
  reply.words[(reply.offset >> 2) + 1] = 0;
  reply.length = REQUEST_REPLY_HEADER_BYTES + length;
  reply.digestedLength = digestedLength && REQUEST_REPLY_HEADER_BYTES + digestedLength;
}
