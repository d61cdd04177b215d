/**
 * The kinds of reserved keys. Such a key begins with 0xff, "synod", a zero byte and its kind, and so sorts after all text.
 * From 0x20 on, that byte begins the name of a recipe, whose keys are users' data. The numbers are stored, and never change.
 *
 * A backup holds every kind, except for what a drop has hidden (backup/dropped-records). A restore of all of it ends the
 * holds, and keeps the rest. A new kind needs an answer in each column:
 *
 *   kind             resharding                    a partition's drop         a partition's restore from a backup
 *   ID               by its hash, or copied        frees those with its hash  takes those with its hash
 *   LEASE            copied                        -                          leaves out the keys with a lease
 *   PARKED           like the key that it hides    frees its timers           takes its timers and jobs
 *   RUN              copied                        -                          -
 *   TIMER            by its routing key            frees it                   derives it from the due key
 *   DUE              by its routing key            frees it                   takes it
 *   MESSAGE          renumbered, if undelivered    outdates it                takes it, if undelivered, and a job or within it
 *   TRIMMED          left out                      -                          -
 *   DELIVERED        left out, but for the losses  -                          reads it
 *   FAILED           by its receiver               frees it                   takes it
 *   HOLD             left out                      -                          -
 *   DEFERRED         becomes a MESSAGE             outdates it                takes it, if within it
 *   DEFERRED_ORDER   left out                      -                          -
 *   CATCH_UP         by its tag, or copied         -                          sets it, if timers are overdue
 *   LOGGED_ID        by its tag, or like ID        frees it                   takes it as a PARTITION_ID
 *   PARTITION_ID     by its tag                    frees it                   takes it
 *   SWEEP            by its tag                    writes it                  -
 *   GENERATION       by its tag                    writes it                  reads it
 *   RESTORE, PIECE   by its tag                    discards it                takes the entries, after the switch
 *   LOADING          by its tag                    discards it                -
 *   PURGE            copied                        -                          leaves out its jobs
 *
 * A record is *copied* to every new shard that could own it (resharding/build/placement). A message is *outdated* by the
 * partition's new generation (machine/messages/generations). A restore reads the backup in backup/partition-source.
 */

/** The reply to a command with an id outside partitions, or a sender's highest number (machine/hosting/late-copies). */
export const RESERVED_ID = 0;
// Their keys are built in wire/kv/reserved-keys.
export const RESERVED_LEASE = 1;
/** Hides a claimed job, a delayed job or a timer until it expires. The owner entries of jobs have this kind too. */
export const RESERVED_PARKED = 2;
/** The replies of a client's last run (wire/kv/run). */
export const RESERVED_RUN = 3;
/** The timers of a user's machine: by name, and by time once they are due. */
export const RESERVED_TIMER = 4;
export const RESERVED_DUE = 5;

// The messages between routing keys (wire/kv/message-format).
export const RESERVED_MESSAGE = 6;
export const RESERVED_TRIMMED = 7;
export const RESERVED_DELIVERED = 8;
export const RESERVED_FAILED = 9;
export const RESERVED_HOLD = 10;
export const RESERVED_DEFERRED = 11;
export const RESERVED_DEFERRED_ORDER = 12;

/** Exists until the timers that fell due in an outage, or those of a restored partition, have fired (machine/kv/timer-order). */
export const RESERVED_CATCH_UP = 13;
/** A record of the log of ids (wire/kv/logged-ids). */
export const RESERVED_LOGGED_ID = 15;

// A partition's tag follows each kind from RESERVED_PARTITION_ID to RESERVED_PIECE (wire/kv/partition-format).
export const RESERVED_PARTITION_ID = 16;
export const RESERVED_SWEEP = 17;
export const RESERVED_GENERATION = 18;
// The records of a restore (wire/kv/restore-format).
export const RESERVED_RESTORE = 20;
export const RESERVED_LOADING = 21;
export const RESERVED_PIECE = 22;
/** Exists while a restore deletes a partition's jobs in this shard (wire/kv/job-owners). */
export const RESERVED_PURGE = 23;
