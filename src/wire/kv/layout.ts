/**
 * The formats of an upgraded kv machine: transactions, range and history queries, and the image. The five single-key
 * operations in wire/kv/single-key are unchanged. All words are little-endian, keys and values are padded
 * with zeros to a multiple of 4 bytes, and a number of two words is an integer with its low word first.
 *
 * UPGRADE is a command of 24 bytes. Until it is in the log, everything below is malformed and changes nothing, so old
 * logs replay with their original replies. After it, each deletion and expiry takes a revision, and changes are
 * recorded for watches. Its reply is that of a get without a value, with the machine's last revision.
 *
 *   0   OP = 6 | 16 << 8             4   the version, 2
 *   8   'synod.kv.version'
 *
 * ATOMIC is a command. If all checks hold, it applies the first branch, and otherwise the else branch. All its changes
 * share one revision.
 *
 *   0   OP = 7                       4   number of CHECKS
 *   8   OPERATIONS of the branch     12  OPERATIONS of the else branch
 *   16  the checks, the operations, and the operations of the else branch, each as an item:
 *
 *       0   KIND | KEY_LENGTH << 8   4   VALUE_LENGTH
 *       8   OPERAND: low, high       16  TTL_MS: low, high
 *       24  key, value
 *
 *   check      REVISION   The key's revision is OPERAND. 0 means that the key does not exist.
 *              PRESENT    The key exists.
 *              EQUALS     The key exists and has this value.
 *   operation  PUT        Sets the value. TTL_MS 0 makes the key permanent, and -1 keeps its current expiry.
 *              GET        Returns the value and the revision.
 *              DELETE     Returns the revision of the deleted key.
 *              INCREMENT  Adds OPERAND to a decimal integer, starting from 0. TTL_MS applies only to a new key.
 *              TOUCH      Sets TTL_MS without taking a revision. Unless OPERAND is 0, the key must have that revision.
 *              CLEAR      Deletes up to OPERAND keys in [key, value); an empty value means no upper bound. Returns the
 *                         count as its revision, and the first remaining key, if any, as its value.
 *              TAKE       Takes OPERAND us from a token bucket that holds at most TTL_MS us (not ms). The key stores the
 *                         log time, in decimal us, at which the bucket is full again, and expires then. Returns the
 *                         time until then. If the bucket has too little, it returns NOT_FOUND with the time that would
 *                         have resulted, and changes nothing.
 *
 * The checks, and then the numbers, are validated against the state before the command, before anything is written. If
 * an earlier operation of the command replaces a number with other text, INCREMENT and TAKE return NOT_A_NUMBER and
 * leave the key alone. The reply:
 *
 *   0   STATUS                       4   number of FAILED checks
 *   8   the machine's last revision, which is the command's if it changed something
 *   16  the indexes of the failed checks, one word each
 *   ..  for each operation of the applied branch:  STATUS | VALUE_LENGTH | revision: low, high | value
 *
 * STATUS is OK, or CONFLICT if a check failed. With NOT_A_NUMBER or MALFORMED nothing was applied, and the reply has 16
 * bytes.
 *
 * RANGE is a query for the keys in [from, to), in byte order.
 *
 *   0   OP = 8 | FLAGS << 8          4   LIMIT, 0 = as many as fit
 *   8   FROM_LENGTH                  12  TO_LENGTH, 0 = no upper bound
 *   16  from, to                     FLAGS: 1 = reverse order, 2 = count only, 4 = exclude `from`, 32 = RANGE_PEEK
 *
 *   0   STATUS = OK                  4   COUNT
 *   8   the machine's last revision  16  1 if there are more entries, else 0
 *   24  COUNT entries:  KEY_LENGTH | VALUE_LENGTH | revision | key | value
 *
 * A reply ends at LIMIT, or before the entry that would make it longer than RANGE_BYTES_MAX. The first entry is always
 * included.
 *
 * HISTORY is a query for the changes after a revision, in order. The newest HISTORY_BYTES_MAX of changes are kept, in
 * the layout of the reply. STATUS is OK, or NOT_FOUND if the history starts later.
 *
 *   0   OP = 9                       4   SKIP, the number of changes of the next revision to omit
 *   8   AFTER: low, high
 *
 *   0   STATUS                       4   COUNT
 *   8   the machine's last revision  16  1 if there are more changes, else 0
 *   24  COUNT changes:  CHANGE_ kind | KEY_LENGTH << 8 | VALUE_LENGTH | revision | key | value
 *
 * ONCE wraps a command that may arrive twice. The first copy is applied, and its reply is kept for KEPT_MS of log time.
 * A later copy gets that reply and changes nothing. Only the first 16 bytes of a reply above ONCE_REPLY_BYTES_MAX are
 * kept. The record takes a revision that does not appear in the history.
 *
 *   0   OP = 10                      4   KEPT_MS
 *   8   ID, 16 bytes                 24  the command
 *
 * EXPIRY. A key has expired when its expiry is at most the log time. Before each command, and when log time advances
 * without one, up to EXPIRIES_MAX expired keys are removed in the order of (expiry, key). A command that names an
 * expired key removes it at once. Each removal takes its own revision. Before the upgrade, keys are removed only when
 * log time advances without a command or when a command names them, and they take no revision.
 *
 * IMAGE version 3 depends only on the state. Before the upgrade, its history has the size -1 (wire/kv/image-head). A
 * chunk ends with the change or key that brings it to IMAGE_CHUNK_BYTES.
 *
 *   first chunk    3 | 0 | last revision ×2 | last revision dropped from history ×2 | history bytes | 0 | key count ×2
 *   history        the changes as above, without gaps
 *   keys           KEY_LENGTH | VALUE_LENGTH | expiry ×2, 0 = never | revision ×2 | key | value, in key order
 *
 * VERSION 3 starts with an UPGRADE that names version 3 and is not nested in another command. Before it, the commands
 * below are malformed and change nothing. Every version answers every query.
 *
 *   TTL_MS      May also be a lease or a date, and is then stored as the expiry (wire/kv/expiry).
 *   items       The kinds from CHECK_EMPTY on; `item` in wire/kv/encode describes each. CHECK_NOT in KIND
 *               negates a check. ITEM_GUARD makes it an operation that skips TTL_MS items if the check fails.
 *   ATOMIC      Is also a query, if it does not write.
 *   RANGE       Is also a command. The flag 8 omits the values.
 *   IDEMPOTENT  11 | routing hash or 0 | id, 16 bytes | fingerprint, 8 bytes | KEPT_MS ×2 | the command
 *   RUN         See wire/kv/run.
 *   CHANGES     13 | FLAGS << 8, SKIP, AFTER ×2, RANGES, then for each range FROM_LENGTH, TO_LENGTH, from, to. The reply
 *               is that of HISTORY, with one more word before each key: index in its revision << 1 | 1 if it is the last.
 *               The flag 8 omits the values. With the flag 16 too, the reply may reach further back than the history
 *               (machine/kv/history).
 *   INFO        14, 0. Reply: STATUS | version | last revision ×2 | log time ×2
 *   IMAGE       Version 4. The two zero words of the first chunk hold the calendar time minus the log time: low, high.
 *
 * VERSION 4 starts like version 3, or by itself at LATEST_STORE_FROM (base/rules).
 *
 *   UPGRADE     The second word of the reply is the version.
 *   PUTS        See machine/kv/puts.
 *   IDEMPOTENT  Keeps no record if nothing ran: after NOT_A_NUMBER, or if the first word has IDEMPOTENT_GUARDED and the
 *               last check of the wrapped ATOMIC fails. Version 3 ignores that flag.
 *   RUN         May be chained to the client's previous run.
 *   IMAGE       Version 5, with the layout of version 4.
 */

export const KV_UPGRADE = 6;
export const KV_ATOMIC = 7;
export const KV_RANGE = 8;
export const KV_HISTORY = 9;
export const KV_ONCE = 10;

export const KV_VERSION = 2;
export const KV_UPGRADE_KEY = 'synod.kv.version';

/** The header sizes of an ATOMIC command (a transaction) and of each check or operation in it. */
export const ATOMIC_HEADER_BYTES = 16;
export const ITEM_HEADER_BYTES = 24;
/** The offset of TTL_MS in an item. */
export const ITEM_TTL_BYTE = 16;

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
/**
 * The prefix of the keys under which replies are stored for deduplication. It starts with the byte 0xff, which never
 * occurs in UTF-8, so these keys sort after all text keys.
 */
export const ONCE_KEY: readonly number[] = [0xff, ...new TextEncoder().encode('synod'), 0, 0];

export const RANGE_REVERSE = 1;
export const RANGE_COUNT = 2;
export const RANGE_AFTER = 4;
/** A range that needs several pages anyway may be answered with a small one. */
export const RANGE_PEEK = 32;

/** The header sizes of a range or history reply and of each of its entries. */
export const PAGE_HEADER_BYTES = 24;
export const ENTRY_HEADER_BYTES = 16;

export const CHANGE_PUT = 1;
export const CHANGE_DELETE = 2;
export const CHANGE_EXPIRY = 3;
/** A value has ended, but stays stored for an earlier timer (machine/kv/timer-order). Its removal is another change. */
export const CHANGE_HELD = 4;

/**
 * The maximum size of a range or history reply. Building one of this size takes about 0.1 ms, and longer ones would
 * delay commands.
 */
export const RANGE_BYTES_MAX = 1 << 17;
/**
 * The most bytes of recent changes that a shard keeps for watches. It is enough for several commands of the maximum
 * size.
 */
export const HISTORY_BYTES_MAX = 1 << 22;
/**
 * The most expired keys that are removed at a time, and the most keys that one CLEAR operation deletes. Removing this
 * many takes about 0.5 ms.
 */
export const EXPIRIES_MAX = 1000;

export const IMAGE_VERSION = 3;
export const IMAGE_HEAD_BYTES = 40;
export const IMAGE_RECORD_BYTES = 24;
export const IMAGE_CHUNK_BYTES = 1 << 16;

/**
 * The size of the prefix that routes a command or query to the kv machine running beside a user's machine, instead of
 * to the user's machine (machine/hosting).
 */
export const SIDECAR_PREFIX_BYTES = 16;

export function sidecarPrefix(): Uint8Array {
  return new TextEncoder().encode('synod.kv.beside\0');
}

/** The version that a machine's messages need. */
export const KV_VERSION_REQUIRED = 3;
export const KV_VERSION_LATEST = 4;
/** The version of an image is that of its machine plus one. */
export const IMAGE_VERSION_LATEST = KV_VERSION_LATEST + 1;

export const KV_IDEMPOTENT = 11;
export const KV_RUN = 12;
export const KV_CHANGES = 13;
export const KV_INFO = 14;
export const KV_PUTS = 15;

export const PUTS_HEADER_BYTES = 12;
export const PUTS_MAX = 256;
/** Each put of a PUTS command has a word with the key's length in this many low bits, and the value's above them. */
export const PUTS_KEY_BITS = 11;
/** The size of each put's TTL, if a PUTS command has any. */
export const PUTS_TTL_BYTES = 8;

export const IDEMPOTENT_GUARDED = 1 << 8;
export const RUN_CHAINED = 1 << 24;

export const CHECK_EMPTY = 19;
export const CHECK_EXPIRY = 20;
export const CHECK_EXPIRES_WITHIN = 21;
export const CHECK_UNIFORM = 22;
export const CHECK_GROUPS = 23;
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
/** Only a query may hold it, so it belongs to no version. */
export const ITEM_SLICE = 43;
/**
 * Flag bits in the KIND field of a transaction's check. ITEM_GUARD makes the check skip the following operations if it
 * fails, and CHECK_NOT negates it.
 */
export const ITEM_GUARD = 0x40;
export const CHECK_NOT = 0x80;

/**
 * Reply statuses added in kv version 3. Their numbers follow those of the statuses in wire/kv/single-key.
 */
export const KV_SKIPPED = 5;
export const KV_NO_LEASE = 6;
export const KV_TOO_LARGE = 7;
export const KV_OVERFLOW = 8;
export const KV_ID_REUSED = 9;
export const KV_REPLY_EVICTED = 10;
export const KV_EXPIRED = 11;

export const RANGE_KEYS = 8;
/** The ranges of a query with this flag must hold only keys that begin with a brace (machine/kv/history). */
export const CHANGES_FROM_KEYS = 16;
/** A CHANGES query reports CHANGE_HELD only with this flag or the previous one. A watch of any release sets neither. */
export const CHANGES_WITH_HELD = 32;

/**
 * The number of hexadecimal digits with which a revision is written into a key (by the APPEND operation) or into a
 * value (by STAMP).
 */
export const SEQUENCE_BYTES = 14;
/**
 * A CLAIM operation takes no more jobs from a queue once its reply reaches this size. The reply then stays small enough
 * to be stored and returned again if the command is retried.
 */
export const CLAIM_BYTES_MAX = 60_000;
/**
 * The longest value that a SPLICE operation (a partial overwrite or append) may produce. The limit ensures that the
 * value still fits in the reply to a read.
 */
export const SPLICE_BYTES_MAX = (1 << 20) - 4096;

/** The first word of the record of an id whose second word is the hash of its routing key. No reply starts with it. */
export const ROUTED_ID = 0x81;
/**
 * Tests the third word of such a record. It is true for the reply to a machine's request (machine/hosting/request-records),
 * and false for the reply to a write of the store.
 */
export const isRequestRecord = (third: number): boolean => (third & 0xffff00fe) === 1 << 16;
export const FINGERPRINT_BYTES = 8;
export const IDEMPOTENT_HEADER_BYTES = 40;
export const RUN_HEADER_BYTES = 40;
export const RUN_COMMANDS_MAX = 256;

/** The length of a reserved key's prefix, whose last byte is its kind (wire/kv/reserved-kinds). */
export const RESERVED_BYTES = 8;

/**
 * CLAIM hides a job by moving its `wait/` key to a reserved key. These tags in the reserved key separate claimed jobs
 * from delayed jobs, and both from timers that are not due yet.
 */
export const PARKED_TAKEN = 1;
export const PARKED_DELAYED = 2;
export const PARKED_TIMER = 3;
