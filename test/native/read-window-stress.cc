// Readers race replicas of the real kv machine that apply, snapshot, restore and are replaced. Built with ThreadSanitizer.
// Slot n writes n to the key "hot" and adds keys, so that the table and the arena keep growing.
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <string>

#include "kv/kv_machine.h"
#include "read_window.h"

using namespace synod;

namespace {

constexpr int kReplicas = 2;
constexpr int kReaders = 2;
constexpr int64_t kSlots = 1200;
constexpr int kKeysPerSlot = 8;
const synod_machine& kv = *kvMachine();
std::atomic<int64_t> acknowledged{0};
std::atomic<int64_t> reads{0};
std::atomic<bool> isOver{false};

void check(bool holds, const char* what) {
  if (holds) return;
  fprintf(stderr, "violated: %s\n", what);
  _Exit(1);
}

std::string encode(int32_t op, int32_t operand, const std::string& key, const std::string& value) {
  const int32_t head[2] = {op | static_cast<int32_t>(key.size()) << 8, operand};
  return std::string(reinterpret_cast<const char*>(head), 8) + key + std::string(-key.size() & 3, '\0') + value;
}

struct Replica {
  std::shared_ptr<ReadWindow> window = std::make_shared<ReadWindow>();
  void* state = nullptr;
  WindowOwner owner;
  std::vector<uint8_t> buffer = std::vector<uint8_t>(SYNOD_CHUNK_BYTES_MAX);

  void apply(const std::string& command, int64_t slot) {
    const int32_t zero = 0, length = static_cast<int32_t>(command.size());
    const double number = 1;
    const synod_commands commands{reinterpret_cast<const uint8_t*>(command.data()), &zero, &length, &zero, &number, 1, static_cast<double>(slot)};
    synod_replies replies{buffer.data() + 8, 0};
    owner.hide();
    check(kv.apply(state, &commands, &replies) == 0 && buffer[8] == 0, "commands succeed");
  }

  void start() {
    state = kv.open(0, 0);
    owner = WindowOwner();
    owner.attach(window, state);
  }

  // Takes a snapshot and restores it into a new machine, as the replacement of a dead worker does.
  void replace() {
    std::vector<std::vector<uint8_t>> image;
    {
      const WindowOwner::Pause pause(&owner);
      kv.freeze(state);
    }
    for (;;) {
      const WindowOwner::Pause pause(&owner);
      const int64_t length = kv.read(state, buffer.data());
      if (length == 0) break;
      image.emplace_back(buffer.begin(), buffer.begin() + length);
    }
    owner.hide();
    kv.close(state);
    start();
    kv.restore(state, nullptr, 0);
    for (const auto& chunk : image) check(kv.restore(state, chunk.data(), chunk.size()) == 0, "an image restores");
    while (kv.restore(state, buffer.data(), 0) == SYNOD_MORE) continue;
  }

  void run() {
    start();
    apply(encode(6, 2, "synod.kv.version", ""), 0);
    for (int64_t slot = 1; slot <= kSlots; slot++) {
      // A reader that saw half of a slot would find this value.
      apply(encode(1, 0, "hot", "half"), slot);
      for (int i = 0; i < kKeysPerSlot; i++) apply(encode(1, 0, std::to_string(slot * kKeysPerSlot + i), std::string(slot % 200, 'x')), slot);
      apply(encode(1, 0, "hot", std::to_string(slot)), slot);
      owner.publish(slot, static_cast<double>(slot));
      for (int64_t known = acknowledged.load(); known < slot && !acknowledged.compare_exchange_weak(known, slot);) continue;
      // Waiting for a read makes the threads overlap on a busy machine too.
      if (slot % 50 == 0)
        for (const int64_t before = reads.load(); reads.load() == before;) std::this_thread::yield();
      if (slot % 400 == 1) replace();
    }
  }
};

// Counts the keys from "0" to ":", which are the added ones. A count moves the index's cursor and sorts its leaves.
void count(const ShardReader& reader) {
  const int32_t query[] = {8 | 2 << 8, 0, 1, 1, '0', ':'};
  int32_t answer[16];
  int64_t position = 0;
  if (reader.query(kv, reinterpret_cast<const uint8_t*>(query), sizeof(query), reinterpret_cast<uint8_t*>(answer), sizeof(answer), &position) >= 0)
    check(answer[1] == position * kKeysPerSlot, "W2: a range covers whole slots");
}

void readUntilOver(const ShardReader& reader) {
  const std::string query = encode(2, 0, "hot", "");
  alignas(8) uint8_t answer[64];
  for (int64_t last = 0; !isOver.load();) {
    const int64_t floor = std::max(last, acknowledged.load());
    int64_t position = 0;
    const int64_t length = reader.query(kv, reinterpret_cast<const uint8_t*>(query.data()), query.size(), answer, sizeof(answer), &position);
    if (length < 0) {
      std::this_thread::yield();
      continue;
    }
    check(std::string(answer + 16, answer + length) == std::to_string(position), "W2: a reader sees whole slots");
    check(position >= floor, "W3: a reader sees what was acknowledged or read before");
    last = position;
    count(reader);
    reads.fetch_add(1, std::memory_order_relaxed);
  }
}

}  // namespace

int main() {
  Replica replicas[kReplicas];
  ShardReader reader;
  for (const Replica& replica : replicas) reader.windows.push_back(replica.window);
  std::vector<std::thread> readers, workers;
  for (int i = 0; i < kReaders; i++) readers.emplace_back([&] { readUntilOver(reader); });
  for (Replica& replica : replicas) workers.emplace_back([&] { replica.run(); });
  for (std::thread& worker : workers) worker.join();
  isOver.store(true);
  for (std::thread& thread : readers) thread.join();
  printf("%lld\n", static_cast<long long>(reads.load()));
}
