/*
 * The interface of a state machine in C, with the contract of a raw machine (src/docs/machines.md). It must be
 * deterministic: no randomness, no I/O and no clock but log time. Build it as a shared library that exports
 * `synod_machine_v1`, and pass the library's path as the setting `machine`.
 *
 *   c++ -O2 -fPIC -shared -I <synod>/native/include -o total.so ./total.cc
 *
 * Numbers are little-endian. Commands and replies are 8-byte aligned. Only one thread at a time calls a machine.
 */
#ifndef SYNOD_MACHINE_H
#define SYNOD_MACHINE_H

#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

#define SYNOD_MACHINE_VERSION 1
/* The maximum size of one reply. */
#define SYNOD_REPLY_BYTES_MAX (1 << 20)
/*
 * The size of the buffer into which the `read` callback writes a snapshot chunk. About 256 KiB per chunk is a good
 * size.
 */
#define SYNOD_CHUNK_BYTES_MAX (1 << 21)
/* The `restore` callback returns this to be called again, because it has not finished loading the snapshot. */
#define SYNOD_MORE 1

/* Commands to apply in order. Command i is bytes[offsets[i], offsets[i] + lengths[i]). */
typedef struct synod_commands {
  const uint8_t *bytes;
  const int32_t *offsets;
  const int32_t *lengths;
  /*
   * sessions[i] and numbers[i] are the client session and the request number of command i. Together they identify the
   * command.
   */
  const int32_t *sessions;
  const double *numbers;
  int32_t count;
  /*
   * Log time: the time in milliseconds that the replicated log assigns to these commands. It is equal on every replica
   * and never decreases.
   */
  double log_time_ms;
} synod_commands;

/* The buffer for replies. Write each reply at `next`, and then call `synod_end_reply`. */
typedef struct synod_replies {
  uint8_t *next;
  int32_t count;
} synod_replies;

/*
 * Completes the reply of `length` bytes that was written at `replies->next`, and advances to the next reply. If
 * `length` exceeds SYNOD_REPLY_BYTES_MAX, the client that sent the command gets an error instead.
 */
static inline void synod_end_reply(synod_replies *replies, int32_t length) {
  const int32_t fits = length >= 0 && length <= SYNOD_REPLY_BYTES_MAX;
  const int32_t size = 8 + (fits ? length : 0);
  int32_t *header = (int32_t *)(void *)(replies->next - 8);
  header[0] = size;
  header[1] = fits ? 0 : 6;
  replies->next += (size + 7) & ~7;
  replies->count += 1;
}

typedef struct synod_machine {
  /* Must be SYNOD_MACHINE_VERSION, the version of this interface. */
  int32_t version;
  /* Returns an empty machine, or null if memory is exhausted. */
  void *(*open)(int32_t group, int32_t replica);
  void (*close)(void *machine);
  /*
   * Applies all commands in order and completes one reply for each. A result other than 0 stops the shard on this
   * replica.
   */
  int32_t (*apply)(void *machine, const synod_commands *commands, synod_replies *replies);
  /*
   * Answers a query without changing the state, and returns the answer's length. If the answer is longer than
   * `capacity`, it must not be written. A negative result fails the query.
   */
  int64_t (*query)(void *machine, const uint8_t *query, int32_t length, double log_time_ms, uint8_t *answer, int64_t capacity);
  /* Begins a snapshot of the current state and abandons any earlier one. A result other than 0 fails the snapshot. */
  int32_t (*freeze)(void *machine);
  /*
   * Writes the snapshot's next chunk and returns its length, or 0 at the end. The engine may apply commands between two
   * calls.
   */
  int64_t (*read)(void *machine, uint8_t *chunk);
  /* Releases the snapshot that `freeze` began, after it has been read completely or abandoned. */
  void (*thaw)(void *machine);
  /*
   * Returns how many bytes of old state the machine has copied for the snapshot in progress. The engine reads the
   * snapshot faster as this number grows. May be null.
   */
  int64_t (*kept)(void *machine);
  /*
   * Replaces the state with a snapshot. It is called with a null chunk, then with each chunk that `read` produced, and
   * finally with length 0. That last call is repeated while it returns SYNOD_MORE, so that long work can be split. Any
   * other nonzero result rejects the snapshot.
   */
  int32_t (*restore)(void *machine, const uint8_t *chunk, int64_t length);
  /*
   * Returns the log time of the machine's next timed event, such as an expiry, or infinity if there is none. The engine
   * calls it after each change of the state. May be null.
   */
  double (*due)(void *machine);
  /*
   * Tells the machine that log time has reached the time that `due` returned, so that it can run its timed events. May
   * be null if `due` is null.
   */
  void (*elapse)(void *machine, double log_time_ms);
} synod_machine;

/* The function that the shared library must export. It returns the machine's table of callbacks. */
const synod_machine *synod_machine_v1(void);

/*
 * The machine's name and version (src/docs/changing-a-machine.md). A shard starts at version 0 and switches to
 * `version` at one log position, once every member runs it. The machine learns the active version from the two
 * functions below, and must apply commands by the rules of that version.
 */
typedef struct synod_machine_identity {
  /* The machine's name in UTF-8, at most 64 characters. May be null. */
  const char *name;
  int32_t version;
  /*
   * Converts the state when the shard switches from one machine version to another. `is_unused` is 1 if the machine has
   * not applied a command yet. A result other than 0 stops the shard. May be null.
   */
  int32_t (*migrate)(void *machine, int32_t from_version, int32_t to_version, int32_t is_unused);
  /* Called before `restore`, with the machine version that was active when the snapshot was taken. May be null. */
  void (*before_restore)(void *machine, int32_t version);
} synod_machine_identity;

/* Optional. A library that does not export this function is an unnamed machine of version 0. */
const synod_machine_identity *synod_machine_identity_v1(void);

#ifdef __cplusplus
}
#endif

#endif
