/**
 * What the kv machine understands since it was upgraded, drawn once: commands of several operations, queries of ranges and of history, and
 * the image. The five operations on one key stand in machine/kv/protocol/single-key, and stay as they are. All words are little-endian, keys and
 * values are followed by zeros up to a multiple of 4, and numbers of two words are whole, low word first.
 *
 * UPGRADE, a command of 24 bytes. Until it stands in the log everything below is malformed and changes nothing, so that old logs give the
 * replies that they gave. From then on each deletion and each expiry takes a revision, and changes are remembered for watches.
 *
 *   0   OP = 6 | 16 << 8             4   2, the version
 *   8   'synod.kv.version'                                    reply: as that of get without a value, with the machine's last revision
 *
 * ATOMIC, a command: where all checks hold the first branch is done, else the second one, under one revision.
 *
 *   0   OP = 7                       4   CHECKS, how many
 *   8   OPERATIONS of the branch     12  OPERATIONS of the else branch
 *   16  checks, operations, operations of the else branch; each:
 *
 *       0   KIND | KEY_LENGTH << 8   4   VALUE_LENGTH
 *       8   OPERAND: low, high       16  TTL_MS: low, high
 *       24  key, value
 *
 *   check      REVISION   the key's revision is OPERAND; 0: there is no key
 *              PRESENT    there is the key
 *              EQUALS     there is the key, with this value
 *   operation  PUT        sets the value; TTL_MS 0: it stays, -1: the time that runs goes on (none for a new key)
 *              GET        answers value and revision
 *              DELETE     answers the revision that it removed
 *              INCREMENT  adds OPERAND to a whole number in decimal digits, from 0; TTL_MS is for a new key, others keep theirs
 *              TOUCH      gives the key TTL_MS anew and no new revision; only where its revision is OPERAND, unless that is 0
 *              CLEAR      deletes [key, value), value '' = to the last key, OPERAND keys at most; answers how many as its revision, and as its
 *                         value the first key that is left, if one is
 *              TAKE       takes OPERAND us from an allowance that refills steadily and holds TTL_MS us (not ms) at most. The value is the moment,
 *                         in decimal us of log time, at which it is full again; the key expires then. Answers that moment less now; where
 *                         there is not enough NOT_FOUND, what it would be, and nothing changes
 *
 * All checks, then all numbers are judged before anything is written, by what stood there before the command. Where an operation before it made a
 * number something else, INCREMENT and TAKE answer NOT_A_NUMBER and leave it. Reply:
 *
 *   0   STATUS                       4   FAILED, how many checks did not hold
 *   8   the machine's last revision, which is that of the command where it changed something
 *   16  places of the failed checks, a word each
 *   ..  per operation of the branch that was done:  STATUS | VALUE_LENGTH | revision: low, high | value
 *
 *   STATUS   OK; CONFLICT: a check failed, the else branch was done; NOT_A_NUMBER, MALFORMED: nothing was done, and 16 bytes are the reply
 *
 * RANGE, a query: keys in [from, to) in the order of their bytes.
 *
 *   0   OP = 8 | FLAGS << 8          4   LIMIT, 0 = as many as fit
 *   8   FROM_LENGTH                  12  TO_LENGTH, 0 = to the last key
 *   16  from, to                                              FLAGS   1 = the last one first, 2 = only count them, 4 = without `from` itself
 *
 *   0   STATUS = OK                  4   COUNT
 *   8   the machine's last revision  16  1 where there are more, 0       then COUNT times: KEY_LENGTH | VALUE_LENGTH | revision | key | value
 *
 * An answer ends at LIMIT, or before the entry that would make it longer than RANGE_BYTES_MAX; one entry is always given.
 *
 * HISTORY, a query: the changes after a revision, in order.
 *
 *   0   OP = 9                       4   SKIP, so many changes of the next revision are known already
 *   8   AFTER: low, high
 *
 *   0   STATUS: OK, or NOT_FOUND where history begins later        4   COUNT
 *   8   the machine's last revision  16  1 where there are more, 0       then COUNT changes: KIND | KEY_LENGTH << 8 | VALUE_LENGTH | revision | key | value
 *
 *   KIND     CHANGE_PUT, CHANGE_DELETE, CHANGE_EXPIRY             The newest HISTORY_BYTES_MAX of changes, in this layout, are kept.
 *
 * ONCE, a command: another one that may arrive twice. The first time it is done, and its reply is kept for KEPT_MS of log time; a repeated one is answered
 * with that and changes nothing. Of a reply above ONCE_REPLY_BYTES_MAX the first 16 bytes are kept. It takes a revision that no change has.
 *
 *   0   OP = 10                      4   KEPT_MS
 *   8   ID, 16 bytes                 24  the command
 *
 * Time. A key is gone when its expiry <= log time. Before each command, and where log time passes without one, those that are due go in the order of
 * (expiry, key), EXPIRIES_MAX at most; one that is named before its turn goes then. Each takes a revision of its own. Before the upgrade keys go where log time
 * passes without a command, and as they are named, and take none.
 *
 * IMAGE, version 3, written by an upgraded machine; others write version 2, which nodes of the first release read. It depends on the state alone.
 *
 *   first chunk    3 | 0 | last revision ×2 | revision of the last change that history forgot ×2 | bytes of history | 0 | keys: low, high
 *   then history   changes as above, without a gap, in chunks of whole changes
 *   then all keys  KEY_LENGTH | VALUE_LENGTH | expiry ×2, 0 = never | revision ×2 | key | value     in the order of keys, in chunks of whole keys
 *
 * A chunk ends with the change or key by which it reaches IMAGE_CHUNK_BYTES.
 *
 * VERSION 3 starts with an UPGRADE that names version 3 and is not nested in another command. Before it, the commands
 * below are malformed and change nothing. The queries below need only version 2.
 *
 *   TTL_MS      May also be the negated id of a lease, or CALENDAR_BASE plus a Unix time. Both are stored as the expiry.
 *   items       The kinds from CHECK_EMPTY on; `item` in machine/kv/protocol/encode describes each. CHECK_NOT in KIND
 *               negates a check. ITEM_GUARD makes it an operation that skips TTL_MS items if the check fails.
 *   ATOMIC      Is also a query, if it does not write.
 *   RANGE       Is also a command. The flag 8 omits the values.
 *   IDEMPOTENT  11 | 0 | id, 16 bytes | fingerprint, 8 bytes | KEPT_MS ×2 | the command
 *   RUN         See machine/kv/protocol/run.
 *   CHANGES     13 | FLAGS << 8, SKIP, AFTER ×2, RANGES, then for each range FROM_LENGTH, TO_LENGTH, from, to. The reply is
 *               that of HISTORY, with one more word before each key: index in its revision << 1 | 1 if it is the last.
 *   INFO        14, 0. Reply: STATUS | version | last revision ×2 | log time ×2
 *   IMAGE       Version 4. The two zero words of the first chunk hold the calendar time minus the log time: low, high.
 */

export const KV_UPGRADE = 6;
export const KV_ATOMIC = 7;
export const KV_RANGE = 8;
export const KV_HISTORY = 9;
export const KV_ONCE = 10;

export const KV_VERSION = 2;
export const KV_UPGRADE_KEY = 'synod.kv.version';

/** The header sizes of an ATOMIC command and of each of its items. */
export const ATOMIC_HEADER_BYTES = 16;
export const ITEM_HEADER_BYTES = 24;

export const ITEM_PUT = 1;
export const ITEM_GET = 2;
export const ITEM_DELETE = 3;
export const ITEM_INCREMENT = 5;
export const ITEM_TOUCH = 6;
export const ITEM_CLEAR = 7;
export const ITEM_TAKE = 8;
export const CHECK_REVISION = 16;
export const CHECK_PRESENT = 17;
export const CHECK_EQUALS = 18;

/** The TTL_MS that keeps a key's current expiry. */
export const TTL_KEPT = -1;

export const ITEM_RESULT_BYTES = 16;

export const ONCE_ID_BYTES = 16;
export const ONCE_HEADER_BYTES = 8 + ONCE_ID_BYTES;
export const ONCE_REPLY_BYTES_MAX = 1 << 16;
/** The key prefix of idempotency records. Like the keys of recipes, it sorts after all UTF-8 keys. */
export const ONCE_KEY: readonly number[] = [0xff, ...new TextEncoder().encode('synod'), 0, 0];

export const RANGE_REVERSE = 1;
export const RANGE_COUNT = 2;
export const RANGE_AFTER = 4;

/** The header sizes of a range or history reply and of each of its entries. */
export const PAGE_HEADER_BYTES = 24;
export const ENTRY_HEADER_BYTES = 16;

export const CHANGE_PUT = 1;
export const CHANGE_DELETE = 2;
export const CHANGE_EXPIRY = 3;

/** A reply of this size takes about 0.1 ms. Longer ones would delay commands. */
export const RANGE_BYTES_MAX = 1 << 17;
/** The size of a shard's history, which holds several commands of the maximum size. */
export const HISTORY_BYTES_MAX = 1 << 22;
/** The most keys that expire in one step or that one CLEAR deletes. This takes about 0.5 ms. */
export const EXPIRIES_MAX = 1000;

export const IMAGE_VERSION = 3;
export const IMAGE_HEAD_BYTES = 40;
export const IMAGE_RECORD_BYTES = 24;
export const IMAGE_CHUNK_BYTES = 1 << 16;

/** The size of the mark that addresses a payload to the kv sidecar of a user machine (machine/kv/sidecar). */
export const BESIDE_MARK_BYTES = 16;

export function besideMark(): Uint8Array {
  return new TextEncoder().encode('synod.kv.beside\0');
}

export const KV_VERSION_LATEST = 3;
export const IMAGE_VERSION_LATEST = 4;

export const KV_IDEMPOTENT = 11;
export const KV_RUN = 12;
export const KV_CHANGES = 13;
export const KV_INFO = 14;

export const CHECK_EMPTY = 19;
export const CHECK_EXPIRY = 20;
export const CHECK_EXPIRES_WITHIN = 21;
export const CHECK_UNIFORM = 22;
export const ITEM_APPEND = 32;
export const ITEM_FIRST = 33;
export const ITEM_LAST = 34;
export const ITEM_CLAIM = 35;
export const ITEM_INSPECT = 36;
export const ITEM_SPLICE = 37;
export const ITEM_ADD = 38;
export const ITEM_COPY = 39;
export const ITEM_MOVE = 40;
export const ITEM_CLOCK = 41;
export const ITEM_STAMP = 42;
/** Flags in the kind of a check. */
export const ITEM_GUARD = 0x40;
export const CHECK_NOT = 0x80;

/** Statuses of version 3. They continue those of machine/kv/protocol/single-key. */
export const KV_SKIPPED = 5;
export const KV_NO_LEASE = 6;
export const KV_TOO_LARGE = 7;
export const KV_OVERFLOW = 8;
export const KV_ID_REUSED = 9;
export const KV_REPLY_EVICTED = 10;
export const KV_EXPIRED = 11;

export const RANGE_KEYS = 8;

/** A negative expiry from -LEASE_ID_MAX to -2 names a lease. A lower one is CALENDAR_BASE plus a Unix time in ms. */
export const LEASE_ID_MAX = 2 ** 52 - 1;
export const CALENDAR_BASE = -(2 ** 53);

/** The number of hexadecimal digits in which APPEND and STAMP write the revision. */
export const SEQUENCE_BYTES = 14;
/** Claims stop at this reply size, so that an idempotency record or a run record can hold the reply. */
export const CLAIM_BYTES_MAX = 60_000;
/** The longest value that SPLICE produces. It still fits a reply. */
export const SPLICE_BYTES_MAX = (1 << 20) - 4096;

export const FINGERPRINT_BYTES = 8;
export const IDEMPOTENT_HEADER_BYTES = 40;
export const RUN_HEADER_BYTES = 40;
export const RUN_COMMANDS_MAX = 256;

/** The machine's own keys start with 0xff, "synod", 0 and one of these bytes (0 for idempotency records). */
export const RESERVED_LEASE = 1;
export const RESERVED_PARKED = 2;
export const RESERVED_RUN = 3;
export const RESERVED_BYTES = 8;

/** The tags under which CLAIM parks the `wait/` keys of jobs. */
export const PARKED_TAKEN = 1;
export const PARKED_DELAYED = 2;
