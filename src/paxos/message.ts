/**
 * The protocol's vocabulary: kinds of messages, and the fields of a message.
 *
 *   message | KIND | FROM | TO | EPOCH | BALLOT | SLOT | COMMIT | AUX | AUX2 | VALUE_LENGTH | VALUE_CRC |
 *
 * An action of the outbox (`outbox.ts`) begins with the same fields, and so does the header of a log record (`storage/wal/wal.ts`). Most
 * kinds use BALLOT, SLOT and COMMIT (the sender's commit watermark) as they are called; where a kind means something else by a
 * field, or uses AUX, it has names of its own: constants equal to an index.
 *
 * A message is a Float64Array of MESSAGE_FIELDS numbers, reused: slots and ballots exceed 2^31, and a double that stays in a
 * typed array is never boxed. Values do not travel through the core: it knows a value by slot, length and checksum; the
 * driver stages the bytes of an inbound message before the step and keeps or abandons them after it.
 * @hot
 */

export const M_KIND = 0;
/** Member index of the sender. */
export const M_FROM = 1;
/** Member index of the receiver; in an action of the outbox all receivers, a bit each. */
export const M_TO = 2;
export const M_EPOCH = 3;
export const M_BALLOT = 4;
export const M_SLOT = 5;
export const M_COMMIT = 6;
export const M_AUX = 7;
export const M_AUX2 = 8;
/** Bytes of the value, and STOP_SIGN where it is one. */
export const M_VALUE_LENGTH = 9;
export const M_VALUE_CRC = 10;
export const MESSAGE_FIELDS = 11;
/** Behind the message in an action of the outbox, and in a log record: its persist sequence. */
export const M_SEQUENCE = MESSAGE_FIELDS;

/** Phase 1a, from a candidate whose own promise for BALLOT is durable (S2). SLOT: first slot asked about. */
export const PREPARE = 1;
/** Ballot whose leader gave up its lease for this candidate; 0 = none. */
export const PREPARE_RELEASED = M_AUX;
export const PREPARE_ATTEMPT = M_AUX2;
/** DOUBT: the candidate knows what that means in a PROMISE. */
export const PREPARE_UNVERIFIED = M_VALUE_LENGTH;
export const DOUBT = 1;

/** Part of phase 1b, one for each vote at or above the asked slot. SLOT and VALUE_*: what was voted for. */
export const PROMISE_VOTE = 2;
/** Attempt of the PREPARE that is answered. */
export const PROMISE_VOTE_ATTEMPT = M_COMMIT;
/** Ballot of the vote; BALLOT_CHOSEN where the value is known to be chosen. */
export const PROMISE_VOTE_BALLOT = M_AUX;

/** End of phase 1b. */
export const PROMISE = 3;
/** Attempt of the PREPARE that is answered. */
export const PROMISE_ATTEMPT = M_SLOT;
/** How many PROMISE_VOTE frames belong to this answer. */
export const PROMISE_VOTES = M_AUX;
/** The acceptor's truncation point (S6). */
export const PROMISE_TRUNCATION = M_AUX2;
/** DOUBT where the acceptor may have forgotten votes. */
export const PROMISE_UNVERIFIED = M_VALUE_LENGTH;

/** What the application attached to the votes of this member (`ReplicaState.payload`). */
export const PROMISE_PAYLOAD = M_VALUE_CRC;

/** Phase 2a, with value. */
export const ACCEPT = 4;

/** Phase 2b: votes at BALLOT for the slots from SLOT up to the end are durable. */
export const ACCEPTED = 5;
export const ACCEPTED_END = M_AUX;

/** Answer to a stale ballot: BALLOT is refused. */
export const REJECT = 6;
export const REJECT_PROMISED = M_AUX;

/** Leader to all: it lives, in BALLOT. */
export const HEARTBEAT = 7;
/** Serial of the round, answered by HEARTBEAT_REPLY: it also confirms reads (S20). */
export const HEARTBEAT_ROUND = M_AUX;
/** Length of the lease asked for; 0 = none (S21). */
export const HEARTBEAT_LEASE_MS = M_AUX2;
/** 1 where the leader wants the group to rest (`rest.ts`). */
export const HEARTBEAT_QUIESCE = M_VALUE_LENGTH;
/** The driver adds how far the sender has applied, and the digest of its replies there; so it does to HEARTBEAT_REPLY. */
export const HEARTBEAT_APPLIED = M_SLOT;
export const HEARTBEAT_DIGEST = M_VALUE_CRC;

/** The sender has promised BALLOT, the leader's. It repeats HEARTBEAT_ROUND. */
export const HEARTBEAT_REPLY = 8;
/** As PROMISE_PAYLOAD. */
export const HEARTBEAT_REPLY_PAYLOAD = M_VALUE_LENGTH;
/** Two bits, and above them the sender's clock in whole milliseconds + 1 where it grants the lease. */
export const HEARTBEAT_REPLY_FLAGS = M_AUX2;
/** The sender rests, as it was asked to. */
export const REPLY_QUIESCED = 1;
/** The log of the sender is full or slow, or its application wants others to lead. */
export const REPLY_BURDENED = 2;
/** Factor of the clock in HEARTBEAT_REPLY_FLAGS. */
export const REPLY_STAMP = 4;

/** Before a live leader is disturbed: do you hear one? BALLOT: what the asker has promised; where it forgot, the highest promise that it was told. */
export const STATUS_QUERY = 9;
/** Names the life of an asker that forgot. */
export const STATUS_QUERY_NONCE = M_AUX;
/** 1 where all told an asker that forgot what they promised: the leader is asked for a ballot above that (S12). */
export const STATUS_QUERY_ELECTS = M_AUX2;

/** BALLOT: what the sender has promised. */
export const STATUS_REPLY = 10;
/** 1 where the sender hears a live leader. */
export const STATUS_REPLY_HEARS = M_AUX;
/** Member index of that leader + 1; 0 = none is known. */
export const STATUS_REPLY_LEADER = M_AUX2;
/** From a leader: end of what its phase 1 found. */
export const STATUS_REPLY_END = M_SLOT;
/** STATUS_QUERY_NONCE of the question. */
export const STATUS_REPLY_NONCE = M_VALUE_CRC;

/** Asks for the chosen values from SLOT up to the end. */
export const FETCH = 11;
export const FETCH_END = M_AUX;

/** A chosen value, with bytes: answers FETCH. */
export const LEARNED = 12;

/** A leader asks for the value of the vote that it must propose in SLOT. */
export const FETCH_VOTE = 13;
/** Ballot of that vote. */
export const FETCH_VOTE_BALLOT = M_AUX;

/** The answer, with bytes. BALLOT: the leader's. */
export const VOTE_VALUE = 14;
/** Ballot of the vote. */
export const VOTE_VALUE_BALLOT = M_AUX;

/** Leader to the member that shall lead: campaign at once. The lease of BALLOT is given up. */
export const TRANSFER = 15;
/** 1 where an operator wants that member to lead: it hands back to nobody. */
export const TRANSFER_APPOINTS = M_AUX;

/** What was asked for is truncated here. SLOT: watermark of the newest snapshot. */
export const SNAPSHOT_OFFER = 16;
export const SNAPSHOT_OFFER_BYTES = M_AUX;
/** Why it is offered: OFFER_* of `replica/snapshot/sender`. */
export const SNAPSHOT_OFFER_WHY = M_AUX2;

/** Asks for a part of the snapshot at watermark SLOT; SLOT 0: for an offer of one whose watermark is the offset or above. */
export const SNAPSHOT_FETCH = 17;
/** First byte wanted. */
export const SNAPSHOT_FETCH_OFFSET = M_AUX;
/** FETCH_* of `replica/snapshot/sender`. */
export const SNAPSHOT_FETCH_WISH = M_AUX2;

/** Bytes of the snapshot at watermark SLOT. */
export const SNAPSHOT_PART = 18;
/** Offset of the first byte. */
export const SNAPSHOT_PART_OFFSET = M_AUX;
/** Size of the whole snapshot. */
export const SNAPSHOT_PART_TOTAL = M_AUX2;

/** A run of command records of a client at another node, for the leader to propose; answered by applying. No part of Paxos: loss, duplicates and delay are the session's matter. */
export const FORWARD = 19;
/** 1 where a member between the sender and the leader passed it on. */
export const FORWARD_PASSED = M_AUX;

/** Below which slot must everything be applied before the reads that wait here may run? */
export const READ_INDEX = 20;
/** READ_BY_* of `read-index`. */
export const READ_INDEX_MODE = M_SLOT;
/** Serial of the question. */
export const READ_INDEX_SERIAL = M_AUX;
/** Names the asker's life. */
export const READ_INDEX_NONCE = M_AUX2;

/** The answer repeats mode, serial and nonce. */
export const READ_INDEX_REPLY = 21;
export const READ_INDEX_ANSWER = M_COMMIT;

/** A member asks the leader to end the epoch: the value is the stop-sign that it wants. No part of Paxos: it is asked again until the epoch is over. */
export const CHANGE = 22;

export const MESSAGE_KINDS = 23;

/**
 * Added to the length of a value that is a stop-sign: the last value of its epoch, which names the next configuration. So the kind of a
 * value goes wherever its length goes, into votes, frames and records, and two values of different kinds are never equal.
 */
export const STOP_SIGN = 2 ** 30;

export function isStopSign(length: number): boolean {
  return length >= STOP_SIGN;
}

/** Bytes of a value of this length. */
export function bytesOfValue(length: number): number {
  return length >= STOP_SIGN ? length - STOP_SIGN : length;
}

/** Bytes of commands in a value of this length: the state machine sees nothing of a stop-sign. */
export function commandBytes(length: number): number {
  return length >= STOP_SIGN ? 0 : length;
}

/** True for kinds whose frame carries the bytes of a value. */
export function hasValue(kind: number): boolean {
  if (kind === ACCEPT || kind === LEARNED || kind === VOTE_VALUE) return true;
  return kind === SNAPSHOT_PART || kind === FORWARD || kind === CHANGE;
}

export function kindName(kind: number): string {
  return KIND_NAMES[kind] ?? 'UNKNOWN';
}

const KIND_NAMES: readonly string[] = [
  'NONE',
  'PREPARE',
  'PROMISE_VOTE',
  'PROMISE',
  'ACCEPT',
  'ACCEPTED',
  'REJECT',
  'HEARTBEAT',
  'HEARTBEAT_REPLY',
  'STATUS_QUERY',
  'STATUS_REPLY',
  'FETCH',
  'LEARNED',
  'FETCH_VOTE',
  'VOTE_VALUE',
  'TRANSFER',
  'SNAPSHOT_OFFER',
  'SNAPSHOT_FETCH',
  'SNAPSHOT_PART',
  'FORWARD',
  'READ_INDEX',
  'READ_INDEX_REPLY',
  'CHANGE',
];
