// Tracks the write activity of all write-ahead logs in this process, so that snapshot writes can pause while the logs
// are busy.
#pragma once
#include <atomic>
#include <cstdint>
#include <ctime>

namespace synod {

class LogTraffic {
 public:
  static LogTraffic& instance() {
    static LogTraffic traffic;
    return traffic;
  }

  void submitted(int64_t bytes) {
    bytes_.fetch_add(bytes, std::memory_order_relaxed);
    inFlight_.fetch_add(1, std::memory_order_relaxed);
    lastNs_.store(nowNs(), std::memory_order_relaxed);
  }

  void completed(int count) { inFlight_.fetch_sub(count, std::memory_order_relaxed); }

  // Total bytes that the logs have submitted.
  int64_t bytes() const { return bytes_.load(std::memory_order_relaxed); }

  bool isInFlight() const { return inFlight_.load(std::memory_order_relaxed) > 0; }

  // Returns the nanoseconds since any log last submitted a write.
  int64_t quietNs() const { return nowNs() - lastNs_.load(std::memory_order_relaxed); }

  static int64_t nowNs() {
    timespec now{};
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000000ll + now.tv_nsec;
  }

 private:
  std::atomic<int> inFlight_{0};
  std::atomic<int64_t> bytes_{0};
  std::atomic<int64_t> lastNs_{INT64_MIN / 2};
};

}  // namespace synod
