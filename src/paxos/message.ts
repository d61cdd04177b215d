/**
 * The kinds of messages, and their fields.
 *
 *   message | KIND | FROM | TO | EPOCH | BALLOT | SLOT | COMMIT | AUX | AUX2 | VALUE_LENGTH | VALUE_CRC |
 *
 * An outbox action (outbox.ts) and a WAL record's header (storage/wal/wal.ts) start with the same fields. COMMIT is the
 * sender's commit watermark. If a kind uses a field for something else, a constant named after the kind aliases that
 * field's index.
 *
 * A message is a reused Float64Array of MESSAGE_FIELDS numbers, because slots and ballots exceed 2^31 and V8 does not
 * box a double in a typed array. The core knows a value only by its slot, length and checksum. The driver stages the
 * bytes of an inbound message before the step, and keeps or discards them afterwards.
 * @hot
 */

export const M_KIND = 0;
/** The sender's member index. */
export const M_FROM = 1;
/** The receiver's member index. In an outbox action, it is the mask of all receivers. */
export const M_TO = 2;
export const M_EPOCH = 3;
export const M_BALLOT = 4;
export const M_SLOT = 5;
export const M_COMMIT = 6;
export const M_AUX = 7;
export const M_AUX2 = 8;
/** The value's length in bytes, plus STOP_SIGN if it is a stop-sign. */
export const M_VALUE_LENGTH = 9;
export const M_VALUE_CRC = 10;
export const MESSAGE_FIELDS = 11;
/**
 * The index of the persist sequence, the serial number by which a replica tracks which of its WAL records are durable.
 * This field follows the message fields in an outbox action and in a WAL record.
 */
export const M_SEQUENCE = MESSAGE_FIELDS;

/**
 * Phase 1a. The candidate sends it once its own promise of BALLOT is durable (S2). SLOT is the first slot that it asks
 * about.
 */
export const PREPARE = 1;
/**
 * In a PREPARE after a leadership transfer, the ballot of the leader that gave up its lease so that this candidate
 * could be elected at once. Otherwise 0.
 */
export const PREPARE_RELEASED = M_AUX;
export const PREPARE_ATTEMPT = M_AUX2;
/**
 * A candidate sets this field to UNVERIFIED_FLAG to announce that its software version understands the
 * PROMISE_UNVERIFIED field.
 */
export const PREPARE_UNVERIFIED = M_VALUE_LENGTH;
export const UNVERIFIED_FLAG = 1;
/**
 * A PREPARE field that is 1 if the candidate's own data directory may be an old copy.
 */
export const PREPARE_FROM_UNVERIFIED = M_VALUE_CRC;

/**
 * Part of phase 1b. An acceptor sends one PROMISE_VOTE for each of its votes at or above the slot named in the PREPARE.
 * The fields SLOT, VALUE_LENGTH and VALUE_CRC describe the vote.
 */
export const PROMISE_VOTE = 2;
/** The attempt number of the PREPARE that this PROMISE_VOTE answers. A candidate numbers each PREPARE that it sends. */
export const PROMISE_VOTE_ATTEMPT = M_COMMIT;
/** The vote's ballot, or BALLOT_CHOSEN if the value is known to be chosen. */
export const PROMISE_VOTE_BALLOT = M_AUX;

/** The last message of a phase 1b response. */
export const PROMISE = 3;
/** The attempt number of the PREPARE that this PROMISE answers. A candidate numbers each PREPARE that it sends. */
export const PROMISE_ATTEMPT = M_SLOT;
/** The number of PROMISE_VOTE messages that preceded this PROMISE, so that the candidate can detect a lost one. */
export const PROMISE_VOTES = M_AUX;
/** The acceptor's truncation point: the first slot that it still stores in its log (rule S6). */
export const PROMISE_TRUNCATION = M_AUX2;
/**
 * UNVERIFIED_FLAG is set if the acceptor's directory may be an old copy that lacks some votes. The bits above it are
 * the mask of the voters that need not promise for this promise to count (rule T16).
 */
export const PROMISE_UNVERIFIED = M_VALUE_LENGTH;

/**
 * A PROMISE field with the sender's vote payload: an arbitrary number that the application sets on each member and that
 * the leader collects (`ReplicaState.payload`).
 */
export const PROMISE_PAYLOAD = M_VALUE_CRC;

/** Phase 2a: the leader asks the acceptors to vote, at BALLOT, for the attached value in SLOT. */
export const ACCEPT = 4;
/**
 * The driver adds PRECEDES_CALENDAR until the leader's first calendar is chosen (replica/group/last-service.ts). The
 * lower 32 bits hold the hash of the log.
 */
export const ACCEPT_FLAGS = M_AUX;
export const PRECEDES_CALENDAR = 2 ** 32;

/** Phase 2b. The sender's votes at BALLOT for the slots in [SLOT, ACCEPTED_END) are durable. */
export const ACCEPTED = 5;
export const ACCEPTED_END = M_AUX;

/**
 * Tells a candidate or leader that its BALLOT is rejected. The field REJECT_PROMISED holds the ballot that the sender
 * has promised.
 */
export const REJECT = 6;
export const REJECT_PROMISED = M_AUX;

/** The leader of BALLOT tells all members that it is alive. */
export const HEARTBEAT = 7;
/**
 * The serial number of the heartbeat round, which HEARTBEAT_REPLY repeats. Once a quorum has answered a round, the
 * leader may serve the reads that arrived before that round began (rule S20).
 */
export const HEARTBEAT_ROUND = M_AUX;
export const NO_ROUND = -1;
/**
 * The length in milliseconds of the lease that the leader requests with this heartbeat, or 0 if it requests none (rule
 * S21).
 */
export const HEARTBEAT_LEASE_MS = M_AUX2;
/**
 * Set to 1 if the group is idle and the leader asks its followers to quiesce, that is, to slow down their timers
 * (quiescence.ts).
 */
export const HEARTBEAT_QUIESCE = M_VALUE_LENGTH;
/** The driver sends this in place of a 0 in that field until the leader's first calendar is chosen. */
export const BEFORE_CALENDAR = 2;
/**
 * In a commit notice, the number of slots from COMMIT on for which the leader's own votes are durable. If it is above 0,
 * the message is a vote notice (vote-notices.ts).
 */
export const HEARTBEAT_VOTED_SLOTS = M_VALUE_LENGTH;
/**
 * The field of HEARTBEAT and HEARTBEAT_REPLY that holds the slot up to which the sender has applied the log. Its
 * companion HEARTBEAT_DIGEST holds a checksum of all results that the sender's state machine produced up to that slot,
 * which replicas compare to detect divergence. The driver fills in both fields.
 */
export const HEARTBEAT_APPLIED = M_SLOT;
export const HEARTBEAT_DIGEST = M_VALUE_CRC;

/**
 * A follower's response to HEARTBEAT. It confirms that the follower has promised BALLOT, and repeats HEARTBEAT_ROUND.
 */
export const HEARTBEAT_REPLY = 8;
/**
 * A HEARTBEAT_REPLY field with the sender's vote payload: an arbitrary number that the application sets on each member
 * and that the leader collects (`ReplicaState.payload`).
 */
export const HEARTBEAT_REPLY_PAYLOAD = M_VALUE_LENGTH;
/**
 * The two lowest bits of this field are REPLY_QUIESCED and REPLY_BURDENED. If the sender grants the lease, the higher
 * bits hold the sender's clock in whole milliseconds plus 1.
 */
export const HEARTBEAT_REPLY_FLAGS = M_AUX2;
/**
 * A flag in HEARTBEAT_REPLY_FLAGS: the follower has quiesced (slowed down its timers), as the idle leader requested.
 */
export const REPLY_QUIESCED = 1;
/**
 * A flag in HEARTBEAT_REPLY_FLAGS: the sender should not become leader, because its WAL is full or slow, its state
 * machine is not usable, or the application forbids it to lead.
 */
export const REPLY_BURDENED = 2;
/**
 * The sender's clock reading is multiplied by this factor to place it above the two flag bits of HEARTBEAT_REPLY_FLAGS.
 */
export const REPLY_STAMP = 4;

/**
 * A pre-vote: asks whether the receiver has recently heard from a leader. The BALLOT field normally holds the ballot
 * that the sender has promised. A sender that lost its state no longer knows that ballot, and sends the highest promise
 * that other members have reported to it.
 */
export const STATUS_QUERY = 9;
/**
 * A random number that a member chooses at startup and sends while it rejoins after losing its state. It lets the
 * member ignore responses to queries from before its restart.
 */
export const STATUS_QUERY_NONCE = M_AUX;
/**
 * A member that lost its state sets this field to 1 once all other voters have reported their promises. The flag asks
 * the leader to campaign again with a ballot above those promises (rule S12).
 */
export const STATUS_QUERY_ELECTS = M_AUX2;
/** Set to 1 if the sender has lost its state, and therefore answers no STATUS_QUERY itself. */
export const STATUS_QUERY_LOST = M_VALUE_LENGTH;

/** Answers STATUS_QUERY. BALLOT is the sender's promise. */
export const STATUS_REPLY = 10;
/** Set to 1 if the sender hears a live leader. */
export const STATUS_REPLY_HEARS = M_AUX;
/** The member index, plus 1, of the leader that the sender knows, or 0 if it knows no leader. */
export const STATUS_REPLY_LEADER = M_AUX2;
/** If the sender leads, one past the last slot that it recovered in phase 1. Otherwise 0. */
export const STATUS_REPLY_END = M_SLOT;
/**
 * A STATUS_REPLY field that repeats the query's random nonce, so that the receiver can ignore responses to queries from
 * before its restart.
 */
export const STATUS_REPLY_NONCE = M_VALUE_CRC;

/** Requests the chosen values of the slots in [SLOT, FETCH_END). */
export const FETCH = 11;
export const FETCH_END = M_AUX;

/** Answers FETCH with one chosen value. */
export const LEARNED = 12;

/**
 * A new leader requests the bytes of a value that phase 1 reported for SLOT, because it must propose that value again
 * and has no copy.
 */
export const FETCH_VOTE = 13;
/** The ballot of the vote whose value FETCH_VOTE requests. */
export const FETCH_VOTE_BALLOT = M_AUX;

/** Answers FETCH_VOTE with the bytes of the requested value. The BALLOT field holds the requesting leader's ballot. */
export const VOTE_VALUE = 14;
/** The ballot of the vote whose value VOTE_VALUE carries. */
export const VOTE_VALUE_BALLOT = M_AUX;

/** A leadership transfer: the leader of BALLOT gives up its lease and asks the receiver to campaign at once. */
export const TRANSFER = 15;
/**
 * Set to 1 if an operator requested the transfer. The new leader then does not return leadership to the preferred
 * member.
 */
export const TRANSFER_APPOINTS = M_AUX;
/**
 * In STATUS_REPLY, TRANSFER and STALL, the milliseconds since the shard last ran, plus 1, or 0 if the sender does not
 * know. The driver fills it in (replica/group/last-service.ts).
 */
export const LAST_SERVICE_AGE = M_VALUE_LENGTH;

/**
 * Offers a snapshot to a member that requested slots that the sender has already truncated from its log. The snapshot
 * covers all slots below SLOT.
 */
export const SNAPSHOT_OFFER = 16;
export const SNAPSHOT_OFFER_BYTES = M_AUX;
/** The reason for the snapshot offer: one of the OFFER_* constants in replica/snapshot/sender. */
export const SNAPSHOT_OFFER_WHY = M_AUX2;

/**
 * Requests a part of the snapshot that covers all slots below SLOT. If SLOT is 0, the message instead asks the receiver
 * to offer a snapshot, which must cover at least the slots below the number in SNAPSHOT_FETCH_OFFSET.
 */
export const SNAPSHOT_FETCH = 17;
/** The offset of the first requested byte. */
export const SNAPSHOT_FETCH_OFFSET = M_AUX;
/** The kind of snapshot request: one of the FETCH_* constants in replica/snapshot/sender. */
export const SNAPSHOT_FETCH_WISH = M_AUX2;

/** Carries one chunk of a snapshot. The SLOT field identifies the snapshot, which covers all slots below it. */
export const SNAPSHOT_PART = 18;
/** The offset of the part's first byte. */
export const SNAPSHOT_PART_OFFSET = M_AUX;
/** The size of the whole snapshot. */
export const SNAPSHOT_PART_TOTAL = M_AUX2;

/**
 * Carries a batch of client commands from a follower to the leader. There is no response: the follower replies to its
 * clients when it applies the commands. Forwarding is not part of Paxos, and client sessions handle lost, duplicated
 * and delayed messages.
 */
export const FORWARD = 19;
/**
 * Set to 1 if the FORWARD message was relayed by another follower, because its original sender cannot reach the leader.
 */
export const FORWARD_PASSED = M_AUX;
/** The sender's promise if it asks for vote notices, or 0. */
export const FORWARD_NOTICE_BALLOT = M_BALLOT;

/**
 * A follower asks the leader for a read index. The follower may run its waiting reads once it has applied all slots
 * below that index. BALLOT is the sender's promise if the request may count as its confirmation of the leader, or 0.
 */
export const READ_INDEX = 20;
/**
 * How the leader must confirm the read index, by a heartbeat round or by its lease: one of the READ_BY_* constants in
 * read-index.ts.
 */
export const READ_INDEX_MODE = M_SLOT;
/** The request's serial number. */
export const READ_INDEX_SERIAL = M_AUX;
/**
 * A random number that the sender chooses at startup, so that it can ignore responses to requests from before a
 * restart.
 */
export const READ_INDEX_NONCE = M_AUX2;
/**
 * GRANT_ASK also asks for a read grant. GRANT_RETURN asks for nothing, and returns the grants of the sender's requests
 * up to this serial number.
 */
export const READ_INDEX_GRANT = M_VALUE_CRC;
export const GRANT_ASK = 1;
export const GRANT_RETURN = 2;

/**
 * Answers READ_INDEX, and repeats its mode, serial number and nonce. BALLOT is the leader's if all slots below the
 * index are committed, also at the sender, or 0. With nonce 0, it only announces such a commit.
 */
export const READ_INDEX_REPLY = 21;
export const READ_INDEX_ANSWER = M_COMMIT;
/** The length of a read grant, or 0 for none. Its floor is the index plus the leader's open slots. */
export const READ_INDEX_GRANT_MS = M_VALUE_CRC;
export const READ_INDEX_OPEN_SLOTS = M_VALUE_LENGTH;

/**
 * Asks the leader to change the membership by proposing the attached stop-sign, the log entry that ends an epoch and
 * names the next members. The request is not part of Paxos, and the sender repeats it until the epoch ends.
 */
export const CHANGE = 22;

/**
 * Asks the receiver to compare its log with the hash that follows the header. It is not part of Paxos, and is sent only
 * after the logs or the replies of two replicas were found to differ (replica/group/history-guard.ts and
 * divergence-guard.ts).
 */
export const HISTORY = 23;
/** One of the following constants. */
export const HISTORY_PURPOSE = M_AUX;
export const HISTORY_COMPARE = 0;
/** The sender has compared the logs itself, and they differ. */
export const HISTORY_DIFFERS = 1;
/** These two carry a reply digest in the same fields as a heartbeat. A query also asks for the receiver's digest. */
export const HISTORY_DIGEST_QUERY = 2;
export const HISTORY_DIGEST_ANSWER = 3;

/**
 * Tells how far the log has fallen behind real time while no slot is chosen. It is not part of Paxos, and is sent from
 * RULES_15 on (replica/group/stalled-time.ts).
 */
export const STALL = 24;
/** The log time that the shard would have now, or 0 if the sender does not know, and the slots that this accounts for. */
export const STALL_LOG_TIME = M_AUX;
export const STALL_WATERMARK = M_SLOT;
/** Set to 1 if that time holds only until the next slot that is no opening. */
export const STALL_IS_FINAL = M_AUX2;

export const MESSAGE_KINDS = 25;

/**
 * A flag that is added to a value's length to mark the value as a stop-sign. A stop-sign is the last value of an epoch
 * and names the next epoch's members. As part of the length, the flag is copied into votes, frames and WAL records, and
 * a stop-sign never compares equal to a batch of commands.
 */
export const STOP_SIGN = 2 ** 30;

export function isStopSign(length: number): boolean {
  return length >= STOP_SIGN;
}

/** Returns a value's size in bytes, without the STOP_SIGN flag. */
export function bytesOfValue(length: number): number {
  return length >= STOP_SIGN ? length - STOP_SIGN : length;
}

/**
 * Given a value's length field, returns how many bytes of client commands the value holds. Returns 0 for a stop-sign,
 * which is never passed to the state machine.
 */
export function commandBytes(length: number): number {
  return length >= STOP_SIGN ? 0 : length;
}

/**
 * Returns true for a HEARTBEAT without a round, which only announces the commit watermark and gets no response. Release
 * 0.6 answers it, but that response confirms nothing.
 */
export function isCommitNotice(message: Float64Array): boolean {
  return message[M_KIND] === HEARTBEAT && message[HEARTBEAT_ROUND] === NO_ROUND;
}

/** Returns true if frames of this kind carry a value. */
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
  'HISTORY',
  'STALL',
];
