// A minimal io_uring wrapper. It uses raw system calls, so the build needs neither liburing nor recent kernel headers.
//
//   queueWrite ──▶ submission ring ── enter ──▶ kernel ──▶ completion ring ──▶ next
//
// A single thread creates the ring, submits to it and reaps it. The kernel can then defer completion work until that
// thread asks for it.
#pragma once
#include <cstdint>

namespace synod {

class Uring {
 public:
  ~Uring() { close(); }

  // Returns 0, or the errno that makes io_uring unusable. `entries` must be a power of two.
  int open(uint32_t entries);
  void close();
  bool isOpen() const { return fd_ >= 0; }

  // The caller must not have more operations queued or in flight than the `entries` that it passed to `open`.
  void queueWrite(int fd, const uint8_t* bytes, uint32_t size, int64_t offset, uint64_t tag);
  void queueRead(int fd, uint8_t* bytes, uint32_t size, uint64_t tag);
  // Submits the queued operations and waits for `least` completions. Returns 0 or errno. The caller retries after
  // transient errors such as EINTR.
  int enter(uint32_t least);
  // Takes the next completion. Returns false if there is none.
  bool next(uint64_t* tag, int32_t* result);

 private:
  struct Entry;
  struct Completion;

  int map(const void* parameters);
  Entry* queue(uint8_t operation, int fd, const void* bytes, uint32_t size, uint64_t offset, uint64_t tag);

  int fd_ = -1;
  void* rings_ = nullptr;
  uint64_t ringBytes_ = 0;
  Entry* entries_ = nullptr;
  uint64_t entryBytes_ = 0;
  uint32_t* submissionTail_ = nullptr;
  uint32_t* submissionArray_ = nullptr;
  uint32_t submissionMask_ = 0;
  uint32_t queued_ = 0;
  uint32_t* completionHead_ = nullptr;
  uint32_t* completionTail_ = nullptr;
  uint32_t completionMask_ = 0;
  Completion* completions_ = nullptr;
};

}  // namespace synod
