/*
 * A state machine in native code, with the contract of `StateMachine` (src/docs/machines.md): deterministic, no clock but log time, no randomness, no input
 * or output. Build it as a shared library that exports `synod_machine_v1`, and give its path as `machine`.
 *
 *   c++ -O2 -fPIC -shared -I <synod>/native/include -o total.so ./total.cc
 *
 * All numbers are little-endian and stand at multiples of 8 where commands and answers begin. A machine is used by one thread at a time.
 */
#ifndef SYNOD_MACHINE_H
#define SYNOD_MACHINE_H

#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

#define SYNOD_MACHINE_VERSION 1
/* Room that each answer has. */
#define SYNOD_REPLY_BYTES_MAX (1 << 20)
/* Room that `read` has for a chunk of an image; some 256 KiB are a good size. */
#define SYNOD_CHUNK_BYTES_MAX (1 << 21)
/* What `restore` returns while it has more to do. */
#define SYNOD_MORE 1

/* Commands to apply one after the other. Command i is bytes[offsets[i], offsets[i] + lengths[i]). */
typedef struct synod_commands {
  const uint8_t *bytes;
  const int32_t *offsets;
  const int32_t *lengths;
  /* Session and request number of command i: together they name it for ever. */
  const int32_t *sessions;
  const double *numbers;
  int32_t count;
  /* Milliseconds, equal on every replica; never goes back. */
  double log_time_ms;
} synod_commands;

/* Answers one behind the other: write one at `next`, then end it. */
typedef struct synod_replies {
  uint8_t *next;
  int32_t count;
} synod_replies;

/* Ends the answer to the next command. Longer than SYNOD_REPLY_BYTES_MAX: nothing of it counts, and the client learns that it was too large. */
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
  /* SYNOD_MACHINE_VERSION */
  int32_t version;
  /* An empty machine, or null where there is no memory for one. */
  void *(*open)(int32_t group, int32_t replica);
  void (*close)(void *machine);
  /* Applies all commands, in order, and ends one answer for each. Anything but 0 stops the group on this replica. */
  int32_t (*apply)(void *machine, const synod_commands *commands, synod_replies *replies);
  /* Answers without changing state; returns the answer's length. One that is longer than `capacity` is not written. Below 0: the query fails. */
  int64_t (*query)(void *machine, const uint8_t *query, int32_t length, double log_time_ms, uint8_t *answer, int64_t capacity);
  /* An image of the state as of now begins; one that was begun before is given up. 0, or the snapshot fails. */
  int32_t (*freeze)(void *machine);
  /* Its next chunk, at most SYNOD_CHUNK_BYTES_MAX bytes; commands are applied in between. 0: that was all. */
  int64_t (*read)(void *machine, uint8_t *chunk);
  /* The image was read, or is of no use any more. */
  void (*thaw)(void *machine);
  /* Bytes kept aside for it; the more there are, the faster it is read. May be null. */
  int64_t (*kept)(void *machine);
  /*
   * Replaces the state by an image: called with null, then with each chunk as `read` gave it, at last with length 0, and again as long as it returns
   * SYNOD_MORE: so that nobody waits long. Anything else but 0 refuses the image.
   */
  int32_t (*restore)(void *machine, const uint8_t *chunk, int64_t length);
  /* Log time at which something happens in it by itself, infinite where nothing will; it is asked after each of the other calls. May be null. */
  double (*due)(void *machine);
  /* Log time has come to this moment, at or behind what `due` said. May be null where `due` is. */
  void (*elapse)(void *machine, double log_time_ms);
} synod_machine;

/* The function that the library must export. */
const synod_machine *synod_machine_v1(void);

/*
 * The machine's name and version (src/docs/changing-a-machine.md). A shard starts at version 0 and switches to
 * `version` at one log position, once every member runs it. The machine learns the active version from the two
 * functions below, and must apply commands by the rules of that version.
 */
typedef struct synod_machine_identity {
  /* UTF-8, at most 64 characters. May be null. */
  const char *name;
  int32_t version;
  /*
   * Converts the state at a switch. `is_unused` is 1 if the machine has not applied a command yet. A result other than
   * 0 stops the shard. May be null.
   */
  int32_t (*migrate)(void *machine, int32_t from_version, int32_t to_version, int32_t is_unused);
  /* Precedes `restore`, with the version that was active when the image was taken. May be null. */
  void (*before_restore)(void *machine, int32_t version);
} synod_machine_identity;

/* Optional. A library that does not export this function is an unnamed machine of version 0. */
const synod_machine_identity *synod_machine_identity_v1(void);

#ifdef __cplusplus
}
#endif

#endif
