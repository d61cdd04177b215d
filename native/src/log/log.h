// The asynchronous device behind a write-ahead log. It queues submissions for a flusher, and publishes in a shared word
// how many of them are durable without a gap.
//
//   submit ──▶ 16 submissions ──▶ flusher (io_uring or threads) ──▶ complete ──▶ durable word, doorbell
//         └── single small write, or dax: the calling thread ─────▶
//
// A log belongs to the process and not to an isolate, because a worker may die with writes in flight. close() waits for
// those writes (S22). The first I/O error is latched: nothing becomes durable after it, and no flush is retried.
#pragma once
#include <condition_variable>
#include <cstdint>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "segment_files.h"

namespace synod {

constexpr int kInFlightMax = layout::SUBMISSIONS_IN_FLIGHT_MAX;

struct Submission {
  const uint8_t* bytes = nullptr;
  int64_t position = 0;
  int64_t size = 0;
  bool isTaken = false;
  bool isDone = false;
};

// Submissions that are adjacent in memory and in one segment, and are therefore written with one call.
struct Run {
  Submission* submissions[kInFlightMax];
  int count = 0;
  const uint8_t* bytes() const { return submissions[0]->bytes; }
  int64_t position() const { return submissions[0]->position; }
  int64_t base() const { return position() / kSegmentBytes * kSegmentBytes; }
  int64_t size = 0;
};

enum class Taken { run, nothing, end };

class Log;

// Takes batches of adjacent submissions (see Run) from a log, makes them durable, and reports their completion.
class Flusher {
 public:
  virtual ~Flusher() = default;
  // Signals that a submission is waiting, or that the log is closing.
  virtual void wake() = 0;
  // Waits for the flusher's threads, which exit when the log closes.
  virtual void join() = 0;
};

class Log {
 public:
  // If `mayUseRing` is false, the log uses threads even if the kernel supports io_uring.
  Log(std::string directory, LogMode mode, bool mayUseRing);
  ~Log();
  const std::string& directory() const { return files_.directory(); }
  // A human-readable description of how writes reach the disk.
  const std::string& means() const { return means_; }

  // Registers a write buffer. Returns -EINVAL if it is not aligned as direct writes require.
  int attachChunk(int index, uint8_t* bytes);
  void bind(int32_t* durable, int32_t* error, int32_t* doorbell);
  // Turns a prepared file into the segment at `base`, and blocks until its header is durable. Returns 0 or -errno.
  int openSegment(int64_t base, const uint8_t* header);
  // The non-blocking form of openSegment. Returns 0 if the segment is open, or -errno. -EAGAIN means that it is still
  // being opened; the doorbell rings when that is done.
  int openAhead(int64_t base, const uint8_t* header);
  void retireSegment(int64_t base);
  // Writes the bytes at `offset` of the chunk to the same offset of the given segment. If `isAlone` is set, a small
  // write is performed on the calling thread. Returns 0, -EAGAIN if kInFlightMax submissions are in flight, -EINVAL if
  // the range is not block-aligned or crosses a segment, or the latched -errno.
  int submit(int chunk, int64_t offset, int64_t size, int64_t segment, bool isAlone);
  int read(int64_t position, uint8_t* target, int64_t size);
  // Waits until no write is in flight and all threads have exited. It is idempotent, and concurrent callers all wait.
  void close();

  // Hands the next run to a flusher, and blocks for one if `waits` is set. After Taken::nothing, the next submission
  // calls the flusher's `wake`.
  Taken takeRun(Run* run, bool waits);
  // Writes and flushes a run on the calling thread. Returns 0 or errno.
  int makeDurable(const Run& run);
  int openFor(const Run& run, SegmentFile* file) { return files_.acquire(run.base(), true, file); }
  void closeFor(const Run& run) { files_.release(run.base()); }
  void complete(const Run& run, int error);
  int latchedError();

 private:
  enum class Ahead { none, working, done };

  int submitStores(const uint8_t* bytes, int64_t size, int64_t position);
  int pin(int64_t base);
  void unpin(int64_t base);
  int flush(int fd);
  void latch(int error);
  void ring() const;
  int finishOpening(int error);

  const LogMode mode_;
  SegmentFiles files_;
  std::string means_;
  std::unique_ptr<Flusher> flusher_;
  std::vector<uint8_t*> chunks_;
  int32_t* durableWord_ = nullptr;
  int32_t* errorWord_ = nullptr;
  int32_t* doorbell_ = nullptr;

  std::mutex mutex_;
  std::condition_variable workReady_;
  std::condition_variable idle_;
  Submission submissions_[kInFlightMax];
  uint32_t submitted_ = 0;
  // The value of `submitted_` when openAhead last started to open a segment.
  uint32_t submittedAhead_ = 0;
  uint32_t durable_ = 0;
  int inFlight_ = 0;
  int error_ = 0;
  // True if a flusher found no work and is waiting for `wake`.
  bool isFlusherIdle_ = false;
  bool isClosing_ = false;

  // In dax mode, the segment being written. It stays acquired until writes move to another segment.
  int64_t pinnedBase_ = -1;
  SegmentFile pinned_;

  Ahead ahead_ = Ahead::none;
  int64_t aheadBase_ = -1;
  int aheadError_ = 0;
  std::vector<uint8_t> aheadHeader_;

  // Held during a flush and while its error is latched.
  std::mutex flushMutex_;
  std::mutex closeMutex_;
  bool isClosed_ = false;
};

}  // namespace synod
