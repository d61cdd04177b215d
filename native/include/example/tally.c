/*
 * A complete state machine in C, which counts the votes for 256 choices. Each payload is one 32-bit integer.
 *
 *   command   the choice to vote for          reply   the new vote count of that choice
 *   query     the choice to look up           answer  the vote count of that choice
 *
 *   cc -O2 -fPIC -shared -I native/include -o tally.so native/include/example/tally.c
 *   openCluster({ machine: '/path/to/tally.so' })
 */
#include <stdlib.h>
#include <string.h>

#include "synod_machine.h"

enum { CHOICES = 256 };

typedef struct tally {
  int32_t votes[CHOICES];
  /* A copy of the votes for the snapshot that is being read. */
  int32_t frozen[CHOICES];
  int32_t is_frozen;
} tally;

static void *open_tally(int32_t group, int32_t replica) {
  (void)group;
  (void)replica;
  return calloc(1, sizeof(tally));
}

/* A state machine must accept any command, so a malformed or out-of-range one is also mapped to a valid choice. */
static int32_t choice_of(const uint8_t *bytes, int32_t length) {
  int32_t choice = 0;
  if (length >= (int32_t)sizeof(choice)) memcpy(&choice, bytes, sizeof(choice));
  return choice & (CHOICES - 1);
}

static int32_t apply(void *machine, const synod_commands *commands, synod_replies *replies) {
  tally *state = machine;
  for (int32_t i = 0; i < commands->count; i++) {
    const int32_t choice = choice_of(commands->bytes + commands->offsets[i], commands->lengths[i]);
    state->votes[choice] += 1;
    memcpy(replies->next, &state->votes[choice], sizeof(int32_t));
    synod_end_reply(replies, sizeof(int32_t));
  }
  return 0;
}

static int64_t query(void *machine, const uint8_t *query, int32_t length, double log_time_ms, uint8_t *answer, int64_t capacity) {
  const tally *state = machine;
  (void)log_time_ms;
  if (capacity >= (int64_t)sizeof(int32_t)) memcpy(answer, &state->votes[choice_of(query, length)], sizeof(int32_t));
  return sizeof(int32_t);
}

/*
 * The state is small, so the snapshot is a full copy. A large machine should instead copy data only just before a
 * command overwrites it, and report the size of those copies through the `kept` callback.
 */
static int32_t freeze(void *machine) {
  tally *state = machine;
  memcpy(state->frozen, state->votes, sizeof(state->votes));
  state->is_frozen = 1;
  return 0;
}

static int64_t read_chunk(void *machine, uint8_t *chunk) {
  tally *state = machine;
  if (!state->is_frozen) return 0;
  state->is_frozen = 0;
  memcpy(chunk, state->frozen, sizeof(state->frozen));
  return sizeof(state->frozen);
}

static void thaw(void *machine) { ((tally *)machine)->is_frozen = 0; }

static int32_t restore(void *machine, const uint8_t *chunk, int64_t length) {
  tally *state = machine;
  if (chunk == NULL || length == 0) return 0;
  if (length != sizeof(state->votes)) return -1;
  memcpy(state->votes, chunk, sizeof(state->votes));
  return 0;
}

const synod_machine *synod_machine_v1(void) {
  static const synod_machine machine = {
      SYNOD_MACHINE_VERSION, open_tally, free, apply, query, freeze, read_chunk, thaw, NULL, restore, NULL, NULL};
  return &machine;
}
