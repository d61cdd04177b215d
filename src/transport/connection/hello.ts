/**
 * Hello = the fixed 96 bytes that open a connection, three in a row, before anything else is read or any memory is made for it.
 *
 *   dialler ── HELLO ──▶ acceptor     who I am, whom I mean, which lane of which link
 *           ◀─ HELLO ──               the same from the other side …
 *           ── HELLO ──▶              … and agreed. Each may be a refusal instead: a reason's code, then the end.
 *
 *   0   MAGIC            4   WIRE_VERSION << 16 | LANE << 8 | STEP (1, 2, 3)
 *   8   REASON           0, or the code of a refusal
 *   12  LINK             chosen by the dialler; both lanes of a connection carry the same (S24)
 *   16  CLUSTER (2)      24  INCARNATION (2)      32  BOOT_COUNTER (2)      the sender's
 *   40  SENDER           44  RECEIVER             node ids
 *   48  SHARDS           52  FLAGS: 1 = the directory replaces a lost one
 *   56  MARK             60  BEAT                of the sender's stamp (base/generation-stamp); 0: a node of the first release, which shows none
 *   64  TOLD_START       68  TOLD_MARK           72  TOLD_BEAT       the newest stamp that the sender saw of the receiver
 *   76  DOUBT            1 = the sender may have forgotten something itself
 *   80  TOLD_DIRECTORY   low word of the receiver's incarnation to which that stamp belongs
 *   84  KEYS | LEVEL << 8    what decides on the shard of a key (KeyRule): 0 = plain, 1 = tag, 2 = open; what the sender understands (LEVEL)
 *       | MACHINE << 16      1 = the sender reads machine blocks, 2 = its block follows this hello (machine-block.ts)
 *   88  QUESTION: 1 = the sender only asks who the members are (ask-node)
 *   92  CRC              crc32c of the 92 bytes before it
 */

import { REASONS, type Reason, reasonOf } from '../../api/link-reasons.ts';
import { assert } from '../../base/assert.ts';
import { fromWords, highWord, lowWord } from '../../base/bits.ts';
import { crc32c } from '../../base/crc32c.ts';
import { type ExcludedMember, type GenerationStamp, remembers } from '../../base/generation-stamp.ts';
import { NODE_ID_MAX, WIRE_VERSION } from '../../base/limits.ts';
import { STREAMS } from '../transport.ts';
import type { OwnMachine } from './machine-block.ts';

export const HELLO_BYTES = 96;
/** "SYNh" in memory order. */
const HELLO_MAGIC = 0x684e5953;
const FLAG_REPLACEMENT = 1;
const KEYS_WORD = 21;
/**
 * The protocol level of this version: 0 = first release, 1 = commands of an upgraded kv machine, 2 = changes of
 * members, 3 = kv version 3.
 */
export const LEVEL = 3;
const QUESTION_WORD = 22;
const CRC_WORD = HELLO_BYTES / 4 - 1;
const CHECKED_BYTES = CRC_WORD * 4;

/**
 * The permanent rule that maps a key to its shard. 'tag' uses the hash tag if there is one. 'plain' uses the whole key,
 * or the rule in a moved cluster's name. 'open' marks a new node that adopts the rule of the others.
 */
export type KeyRule = 'plain' | 'tag' | 'open';
const KEY_RULES: readonly KeyRule[] = ['plain', 'tag', 'open'];

/** What a node says about itself. */
export interface Identity {
  clusterId: number;
  nodeId: number;
  incarnation: number;
  bootCounter: number;
  shards: number;
  /**
   * True if the directory replaces a lost one. Peers accept the later incarnation and refuse the lost one from then on
   * (S13).
   */
  isReplacement?: boolean;
  /** Defaults to 'plain'. */
  keys?: KeyRule;
  /** Absent for a node of the first release. */
  stamp?: ShownStamp;
}

/** The stamp in a hello. Its start is the sender's boot counter. */
export interface ShownStamp {
  mark: number;
  beat: number;
  /** False while the node is unverified or has lost state. */
  isSure: boolean;
}

/** This node, and the stamps that it remembers of itself. */
export interface Self extends Identity {
  machine?: OwnMachine | undefined;
  starts?: readonly GenerationStamp[];
  givenUp?: readonly ExcludedMember[] | undefined;
  /** Incarnations that other members have excluded. */
  excluded?: readonly number[] | undefined;
}

/** The newest stamp that the sender has seen of the receiver, and the directory that it belongs to. */
export interface ToldStamp extends GenerationStamp {
  directory: number;
}

/** What a node knows of a member. A hello from that id is checked against it. */
export interface Expected {
  nodeId: number;
  /** 0 accepts any incarnation, which the first hello then fixes. */
  incarnation: number;
  /** The highest boot counter seen. */
  bootCounter: number;
  /** The nonce of the last stamp seen, or 0. */
  mark?: number;
  beat?: number;
  /** True if a link to the member is up. */
  isLinked?: boolean;
}

export interface Hello extends Identity {
  /** The wire version. The other fields are valid only for a supported version. */
  wireVersion: number;
  step: number;
  lane: number;
  linkNumber: number;
  receiverId: number;
  /** Why the sender refuses, if it does. */
  refusal: Reason | undefined;
  /** The sender's protocol level (LEVEL). */
  level: number;
  told?: ToldStamp;
  /** True for a probe, which wants an answer and no link (probe.ts). */
  isQuestion?: boolean;
  /** READS_BLOCK or SENDS_BLOCK of machine-block.ts; absent for earlier releases. */
  machineFlags?: number;
}

export function encodeHello(hello: Omit<Hello, 'wireVersion' | 'level'>): Uint8Array {
  assert(hello.lane >= 0 && hello.lane < STREAMS, 'a stream number must be valid');
  assert(hello.step >= 1 && hello.step <= 3, 'a handshake has only three steps');
  const words = new Int32Array(HELLO_BYTES / 4);
  const bytes = new Uint8Array(words.buffer);
  words[0] = HELLO_MAGIC;
  words[1] = (WIRE_VERSION << 16) | (hello.lane << 8) | hello.step;
  words[2] = hello.refusal === undefined ? 0 : REASONS[hello.refusal].code;
  words[3] = hello.linkNumber;
  words[4] = lowWord(hello.clusterId);
  words[5] = highWord(hello.clusterId);
  words[6] = lowWord(hello.incarnation);
  words[7] = highWord(hello.incarnation);
  words[8] = lowWord(hello.bootCounter);
  words[9] = highWord(hello.bootCounter);
  words[10] = hello.nodeId;
  words[11] = hello.receiverId;
  words[12] = hello.shards;
  words[13] = hello.isReplacement === true ? FLAG_REPLACEMENT : 0;
  words[KEYS_WORD] = KEY_RULES.indexOf(hello.keys ?? 'plain') | (LEVEL << 8) | ((hello.machineFlags ?? 0) << 16);
  writeStamps(words, hello);
  words[QUESTION_WORD] = hello.isQuestion === true ? 1 : 0;
  words[CRC_WORD] = crc32c(bytes, 0, CHECKED_BYTES, 0);
  return bytes;
}

function writeStamps(words: Int32Array, { stamp, told }: Pick<Hello, 'stamp' | 'told'>): void {
  if (stamp === undefined) return;
  assert(stamp.mark > 0, 'a generation stamp must have a nonce');
  words[14] = stamp.mark;
  words[15] = stamp.beat;
  words[19] = stamp.isSure ? 0 : 1;
  if (told === undefined) return;
  words[16] = told.start;
  words[17] = told.mark;
  words[18] = told.beat;
  words[20] = told.directory;
}

function readStamps(words: Int32Array): Pick<Hello, 'stamp' | 'told'> {
  if (words[14] === 0) return {};
  const stamp = { mark: words[14], beat: words[15], isSure: words[19] === 0 };
  if (words[16] === 0) return { stamp };
  return { stamp, told: { start: words[16], mark: words[17], beat: words[18], directory: words[20] } };
}

/** Decodes HELLO_BYTES bytes, or returns the reason why they are not a valid hello. */
export function decodeHello(bytes: Uint8Array): Hello | Reason {
  assert(bytes.length === HELLO_BYTES, 'a hello must have the expected length');
  const words = new Int32Array(new Uint8Array(bytes).buffer);
  const word = (index: number): number => words[index];
  if (word(0) !== HELLO_MAGIC) return 'notSynod';
  if (word(CRC_WORD) !== crc32c(bytes, 0, CHECKED_BYTES, 0)) return 'checksum';
  const wireVersion = word(1) >>> 16;
  if (wireVersion !== WIRE_VERSION) return 'wireVersion';
  const lane = (word(1) >>> 8) & 0xff;
  const step = word(1) & 0xff;
  const numbers = [5, 7, 9].every((high) => word(high) >>> 0 < 2 ** 21);
  const ids = [10, 11].every((id) => word(id) >= 0 && word(id) <= NODE_ID_MAX);
  const counts = [12, 14, 15, 16, 17, 18].every((count) => word(count) >= 0);
  if (lane >= STREAMS || step < 1 || step > 3 || !numbers || !ids || !counts) return 'malformed';
  return {
    wireVersion,
    step,
    lane,
    refusal: word(2) === 0 ? undefined : reasonOf(word(2)),
    linkNumber: word(3) >>> 0,
    clusterId: fromWords(word(4), word(5)),
    incarnation: fromWords(word(6), word(7)),
    bootCounter: fromWords(word(8), word(9)),
    nodeId: word(10),
    receiverId: word(11),
    shards: word(12),
    ...(word(13) === FLAG_REPLACEMENT ? { isReplacement: true } : {}),
    ...((word(KEYS_WORD) & 0xff) === 0 ? {} : { keys: KEY_RULES[word(KEYS_WORD) & 0xff] ?? 'plain' }),
    level: (word(KEYS_WORD) >>> 8) & 0xff,
    ...(((word(KEYS_WORD) >>> 16) & 3) === 0 ? {} : { machineFlags: (word(KEYS_WORD) >>> 16) & 3 }),
    ...readStamps(words),
    ...(word(QUESTION_WORD) === 1 ? { isQuestion: true } : {}),
  };
}

/**
 * True if the first bytes of a connection can still become a hello. Other connections are closed without waiting for
 * more.
 */
export function canBeHello(bytes: Uint8Array, length: number): boolean {
  for (let i = 0; i < Math.min(length, 4); i++) if (bytes[i] !== ((HELLO_MAGIC >>> (8 * i)) & 0xff)) return false;
  return true;
}

/** Returns the reason to refuse the sender of `hello`, if any. `expected` is undefined if no member has its id. */
export function helloViolation(self: Self, hello: Hello, expected: Expected | undefined): Reason | undefined {
  if (hello.clusterId !== self.clusterId) return 'wrongCluster';
  if (hello.receiverId !== self.nodeId) return 'wrongReceiver';
  if (expected === undefined || expected.nodeId !== hello.nodeId || hello.nodeId === self.nodeId) return 'notMember';
  if (isGivenUp(self, hello)) return 'givenUp';
  if (self.excluded?.includes(hello.incarnation) === true) return 'wrongIncarnation';
  if (!isRemembered(self, hello.told)) return 'wentBack';
  if (replaces(hello, expected)) return disagreement(self, hello);
  if (expected.incarnation !== 0 && expected.incarnation !== hello.incarnation) return 'wrongIncarnation';
  if (isOlder(hello, expected)) return 'oldBoot';
  return isDouble(hello, expected) ? 'runsElsewhere' : disagreement(self, hello);
}

/** Checks the settings that all nodes must share, because they determine the shard of a key. */
function disagreement(self: Identity, hello: Identity): Reason | undefined {
  if (hello.shards !== self.shards) return 'shards';
  const rules = [self.keys ?? 'plain', hello.keys ?? 'plain'];
  return rules.includes('tag') && rules.includes('plain') ? 'keys' : undefined;
}

/** True if this directory knows the stamp that the peer has seen. A stamp of a previous directory need not be known. */
function isRemembered({ incarnation, starts = [] }: Self, told: ToldStamp | undefined): boolean {
  return told === undefined || told.directory !== lowWord(incarnation) || remembers(starts, told);
}

/** True if this node has excluded the sender, which may hold commands chosen with votes that were lost here (T16). */
function isGivenUp(self: Self, { incarnation, told }: Hello): boolean {
  const knowsMore = !isRemembered(self, told);
  return (self.givenUp ?? []).some((peer) => peer.incarnation === incarnation && (peer.hasForgotten || knowsMore));
}

/**
 * True if the stamp is older than the last one seen: the sender was rolled back, or is the older of two running copies
 * (T15).
 */
function isOlder({ bootCounter, stamp }: Hello, expected: Expected): boolean {
  if (bootCounter < expected.bootCounter) return true;
  const { mark = 0, beat = 0 } = expected;
  if (stamp === undefined || mark === 0 || bootCounter > expected.bootCounter) return false;
  return stamp.mark !== mark || stamp.beat < beat;
}

/** True if an unverified copy was started while its original is linked. The copy must not displace it (T15). */
function isDouble({ stamp }: Hello, { mark, isLinked = false }: Expected): boolean {
  return isLinked && stamp?.isSure === false && stamp.mark !== mark;
}

/** Returns the hello field that tells a member its last stamp seen here. */
export function toldStamp(expected: Expected | undefined): Pick<Hello, 'told'> {
  if (expected === undefined || expected.bootCounter === 0) return {};
  const { bootCounter, incarnation, mark = 0, beat = 0 } = expected;
  return { told: { start: bootCounter, mark, beat, directory: lowWord(incarnation) } };
}

/**
 * Records the highest boot counter and its stamp, so that a lower one identifies an old copy (S13). Returns true if
 * anything was new.
 */
export function noteHello(member: Expected, hello: Hello): boolean {
  const { incarnation, bootCounter, stamp } = hello;
  if (replaces(hello, member)) {
    member.incarnation = 0;
    member.bootCounter = 0;
  }
  const isNewStamp = stamp !== undefined && (stamp.mark !== member.mark || stamp.beat > (member.beat ?? 0));
  const isNew = bootCounter > member.bootCounter || member.incarnation === 0 || isNewStamp;
  member.bootCounter = Math.max(member.bootCounter, bootCounter);
  if (member.incarnation === 0) member.incarnation = incarnation;
  member.mark = stamp?.mark ?? 0;
  member.beat = stamp?.beat ?? 0;
  return isNew;
}

/** True if the sender has a later directory that replaces the known one. Its starts are then counted from zero. */
function replaces(hello: Identity, expected: Pick<Expected, 'incarnation'>): boolean {
  return hello.isReplacement === true && expected.incarnation !== 0 && hello.incarnation > expected.incarnation;
}
