// Lets application threads query a replica's state machine directly, without a message to its worker. Each replica has
// a window: a lock that the worker opens to readers after it has applied one log slot, and closes before the next.
//
//   worker   close ─▶ apply a slot ─▶ open(position) ─▶ replies are sent
//   reader   floor = highest position of all replicas ─▶ enter a window that is open at the floor ─▶ query ─▶ leave
//
// W1  A machine's state changes only while its window is closed and no reader is inside.
// W2  An open window shows the state after exactly `position` slots of the log.
// W3  `highest` never decreases, even if the worker dies. It is raised before any reply of that position is sent.
// W4  A reader never waits. The worker waits only for readers that are inside, and each of them runs one query.
//
// This is a try-lock and not a seqlock. A machine unmaps memory when it grows or restores a snapshot, so an optimistic
// reader could crash.
#pragma once
#include <algorithm>
#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <thread>
#include <vector>

#include "synod_machine.h"

namespace synod {

class alignas(64) ReadWindow {
 public:
  // Lets readers query the machine `state`, which has applied `position` log slots. After a worker restart, this call
  // also replaces the old worker's machine with the new one.
  void open(void* state, int64_t position, double logTimeMs) {
    std::lock_guard<std::mutex> lock(workers_);
    drain();
    state_ = state;
    position_ = position;
    logTimeMs_ = logTimeMs;
    if (position > highest_.load()) highest_.store(position);
    readers_.fetch_and(~kClosed);
  }

  // If readers have access to the machine `state`, blocks new readers and waits for the active ones to finish.
  void close(const void* state) {
    std::lock_guard<std::mutex> lock(workers_);
    if (state_ == state) drain();
  }

  int64_t highest() const { return highest_.load(); }

  // Calls `read(state, position, logTimeMs)` and returns true, if the machine is open to readers and has applied at
  // least `floor` log slots. Otherwise it returns false without waiting.
  template <typename Read>
  bool tryRead(int64_t floor, Read read) {
    // Check kClosed before incrementing the reader count. Otherwise a stream of rejected readers could keep the count
    // above zero, and `drain` would wait forever.
    if (highest_.load() < floor || (readers_.load() & kClosed) != 0) return false;
    const bool isUsable = (readers_.fetch_add(1) & kClosed) == 0 && position_ >= floor;
    if (isUsable) read(state_, position_, logTimeMs_);
    readers_.fetch_sub(1);
    return isUsable;
  }

 private:
  static constexpr int32_t kClosed = 1 << 30;

  void drain() {
    readers_.fetch_or(kClosed);
    while (readers_.load() != kClosed) std::this_thread::yield();
  }

  // The number of active readers, plus the flag kClosed while no new reader may enter.
  std::atomic<int32_t> readers_{kClosed};
  std::atomic<int64_t> highest_{0};
  // Serializes `open` and `close`, because a terminated worker may still be freeing its machine while its replacement
  // runs.
  std::mutex workers_;
  void* state_ = nullptr;
  int64_t position_ = 0;
  double logTimeMs_ = 0;
};

// The worker's handle for allowing and blocking direct queries of its machine by application threads. Until `attach` is
// called, the other methods do nothing.
class WindowOwner {
 public:
  void attach(std::shared_ptr<ReadWindow> window, void* state) {
    window_ = std::move(window);
    state_ = state;
  }

  // Follows a machine whose state is replaced while it is hidden.
  void setState(void* state) { state_ = state; }

  // Lets readers query the machine, which has applied `position` log slots.
  void publish(int64_t position, double logTimeMs) {
    if (!window_) return;
    position_ = position;
    logTimeMs_ = logTimeMs;
    isOpen_ = true;
    window_->open(state_, position, logTimeMs);
  }

  // Blocks readers until the next `publish`. Must be called before the machine is changed or freed.
  void hide() {
    if (isOpen_) window_->close(state_);
    isOpen_ = false;
  }

  // A scope guard that blocks readers during a machine call that does not change the logical state but may reorganize
  // memory.
  class Pause {
   public:
    explicit Pause(WindowOwner* owner) : owner_(owner), wasOpen_(owner->isOpen_) { owner->hide(); }
    ~Pause() {
      if (wasOpen_) owner_->publish(owner_->position_, owner_->logTimeMs_);
    }

   private:
    WindowOwner* owner_;
    bool wasOpen_;
  };

 private:
  std::shared_ptr<ReadWindow> window_;
  void* state_ = nullptr;
  int64_t position_ = 0;
  double logTimeMs_ = 0;
  bool isOpen_ = false;
};

// Queries the most advanced of the local replicas of one shard.
struct ShardReader {
  std::vector<std::shared_ptr<ReadWindow>> windows;

  // Runs a query on a local replica that has applied at least `*position` log slots, and sets `*position` to that
  // replica's slot count. Returns the answer's length, or -1 if no replica is available or the answer does not fit.
  // Other threads may be querying the same machine. If it cannot answer beside them, it returns -1.
  int64_t query(const synod_machine& calls, const uint8_t* bytes, int32_t length, uint8_t* answer, int64_t capacity, int64_t* position) const {
    int64_t floor = *position;
    for (const auto& window : windows) floor = std::max(floor, window->highest());
    int64_t size = -1;
    const auto read = [&](void* state, int64_t at, double logTimeMs) {
      size = calls.query(state, bytes, length, logTimeMs, answer, capacity);
      *position = at;
    };
    for (const auto& window : windows)
      if (window->tryRead(floor, read) && size >= 0) break;
    return size <= capacity ? size : -1;
  }
};

}  // namespace synod
