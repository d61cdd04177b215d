// Benchmarks the C raft library for comparison with Synod. Three replicas run in one process, each with its own thread,
// log and TCP port. The load keeps IN_FLIGHT entries in flight at the leader. The state machine does nothing.
//
//   cc -O2 -pthread libraft.c -o libraft -lraft -luv
//   ./libraft DIRECTORY PAYLOAD_BYTES IN_FLIGHT ENTRIES_PER_CALL SECONDS PORT PORT PORT
//
// Prints one line of JSON: entries per second, and quantiles of the time from submitting an entry until it is applied.
#include <pthread.h>
#include <raft.h>
#include <raft/uv.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <uv.h>

enum { REPLICAS = 3, ENTRIES_MAX = 1024, LATENCIES_MAX = 1 << 26, START_SECONDS = 30 };

static const uint64_t kSecond = 1000000000;
static const uint64_t kWarmUp = 1000000000;

struct replica {
  struct raft_uv_transport transport;
  struct raft_io io;
  struct raft_fsm machine;
  struct raft raft;
  uv_loop_t loop;
  uv_timer_t timer;
  int id;
  char directory[256];
  char address[64];
};

struct call {
  struct raft_apply apply;
  uint64_t began;
};

static struct replica replicas[REPLICAS];
static size_t payload_bytes;
static int in_flight;
static int entries_per_call;
static double seconds;
static _Atomic int started;
static _Atomic int finished;
static uint64_t from;
static uint64_t end;
static uint32_t *latencies;
static size_t measured;
static size_t failed;

static void check(int result, const char *what) {
  if (result == 0) return;
  fprintf(stderr, "%s: %s\n", what, raft_strerror(result));
  exit(1);
}

static int apply_nothing(struct raft_fsm *machine, const struct raft_buffer *entry, void **result) {
  (void)machine;
  (void)entry;
  *result = NULL;
  return 0;
}

static int snapshot_nothing(struct raft_fsm *machine, struct raft_buffer *buffers[], unsigned *count) {
  (void)machine;
  *buffers = NULL;
  *count = 0;
  return 0;
}

static int restore_nothing(struct raft_fsm *machine, struct raft_buffer *image) {
  (void)machine;
  raft_free(image->base);
  return 0;
}

static void submit(struct raft *raft, struct call *call);

static void on_applied(struct raft_apply *apply, int status, void *result) {
  (void)result;
  struct call *call = (struct call *)apply;
  const uint64_t now = uv_hrtime();
  if (status != 0) failed += 1;
  else if (call->began >= from && now <= end)
    for (int i = 0; i < entries_per_call && measured < LATENCIES_MAX; i++) latencies[measured++] = (uint32_t)((now - call->began) / 1000);
  if (status == 0 && now < end) submit(apply->data, call);
  else finished = 1;
}

static void submit(struct raft *raft, struct call *call) {
  struct raft_buffer entries[ENTRIES_MAX];
  for (int i = 0; i < entries_per_call; i++) {
    entries[i].len = payload_bytes;
    entries[i].base = raft_malloc(payload_bytes);
    memset(entries[i].base, 0x5a, payload_bytes);
  }
  call->began = uv_hrtime();
  call->apply.data = raft;
  if (raft_apply(raft, &call->apply, entries, (unsigned)entries_per_call, on_applied) == 0) return;
  fprintf(stderr, "apply: %s\n", raft_errmsg(raft));
  failed += 1;
  finished = 1;
}

// A periodic timer callback that starts the load on the leader once all replicas are running.
static void on_tick(uv_timer_t *timer) {
  struct replica *replica = timer->data;
  static int is_loaded = 0;
  if (is_loaded || raft_state(&replica->raft) != RAFT_LEADER || atomic_load(&started) < REPLICAS) return;
  is_loaded = 1;
  // A leader steps down after this long without replies, which the load can delay.
  raft_set_election_timeout(&replica->raft, 1000);
  from = uv_hrtime() + kWarmUp;
  end = from + (uint64_t)(seconds * (double)kSecond);
  for (int i = 0; i < in_flight / entries_per_call; i++) submit(&replica->raft, calloc(1, sizeof(struct call)));
}

static void *run(void *argument) {
  struct replica *own = argument;
  uv_loop_init(&own->loop);
  check(raft_uv_tcp_init(&own->transport, &own->loop), "tcp");
  check(raft_uv_init(&own->io, &own->loop, own->directory, &own->transport), "io");
  own->machine = (struct raft_fsm){.version = 1, .apply = apply_nothing, .snapshot = snapshot_nothing, .restore = restore_nothing};
  check(raft_init(&own->raft, &own->io, &own->machine, (raft_id)own->id, own->address), "init");
  struct raft_configuration members;
  raft_configuration_init(&members);
  for (int i = 0; i < REPLICAS; i++) check(raft_configuration_add(&members, (raft_id)(i + 1), replicas[i].address, RAFT_VOTER), "members");
  check(raft_bootstrap(&own->raft, &members), "bootstrap");
  raft_configuration_close(&members);
  raft_set_snapshot_threshold(&own->raft, 1u << 30);
  // Replica 1 has the shortest election timeout, so that it becomes the leader at once.
  raft_set_election_timeout(&own->raft, own->id == 1 ? 200 : 6000);
  raft_set_heartbeat_timeout(&own->raft, 100);
  check(raft_start(&own->raft), "start");
  uv_timer_init(&own->loop, &own->timer);
  own->timer.data = own;
  uv_timer_start(&own->timer, on_tick, 10, 10);
  atomic_fetch_add(&started, 1);
  uv_run(&own->loop, UV_RUN_DEFAULT);
  return NULL;
}

static int by_size(const void *left, const void *right) {
  const uint32_t a = *(const uint32_t *)left;
  const uint32_t b = *(const uint32_t *)right;
  return a < b ? -1 : a > b;
}

int main(int count, char **arguments) {
  if (count != 6 + REPLICAS) return 2;
  payload_bytes = strtoul(arguments[2], NULL, 10);
  in_flight = atoi(arguments[3]);
  entries_per_call = atoi(arguments[4]);
  seconds = atof(arguments[5]);
  if (entries_per_call < 1 || entries_per_call > ENTRIES_MAX || entries_per_call > in_flight) return 2;
  latencies = malloc(LATENCIES_MAX * sizeof *latencies);
  for (int i = 0; i < REPLICAS; i++) {
    struct replica *replica = &replicas[i];
    replica->id = i + 1;
    snprintf(replica->directory, sizeof replica->directory, "%s/replica-%d", arguments[1], i);
    snprintf(replica->address, sizeof replica->address, "127.0.0.1:%s", arguments[6 + i]);
    mkdir(replica->directory, 0700);
  }
  for (int i = 0; i < REPLICAS; i++) {
    pthread_t thread;
    pthread_create(&thread, NULL, run, &replicas[i]);
  }
  const uint64_t latest = uv_hrtime() + (uint64_t)((seconds + START_SECONDS) * (double)kSecond);
  while (!finished && uv_hrtime() < latest) uv_sleep(10);
  if (measured == 0) {
    fprintf(stderr, "%s\n", failed > 0 ? "the leader lost its leadership" : from == 0 ? "no leader was elected" : "no entry completed within the window");
    _exit(1);
  }
  qsort(latencies, measured, sizeof *latencies, by_size);
  printf("{\"opsPerSecond\":%.0f,\"p50\":%u,\"p99\":%u,\"failed\":%zu}\n", (double)measured / seconds, latencies[measured / 2],
         latencies[(size_t)((double)measured * 0.99)], failed);
  fflush(stdout);
  _exit(0);
}
