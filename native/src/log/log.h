// The asynchronous device behind a write-ahead log. It queues write requests (submissions) for a background writer (the
// flusher). A counter in shared memory tells the worker how many submissions are durable, without a gap.
//
//   submit ──▶ 16 submissions ──▶ flusher (io_uring or threads) ──▶ complete ──▶ durable word, doorbell
//         └── single small write, or dax: the calling thread ─────▶
//
// A log belongs to the process and not to an isolate, because a worker may die with writes in flight. close() waits for
// those writes (rule S22). The first I/O error is permanent: nothing becomes durable after it, and no flush is retried.
#pragma once
#include <condition_variable>
#include <cstdint>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "block_reader.h"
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

// A batch of write requests (submissions) that are adjacent both in memory and in one segment file, and are therefore
// written with one call.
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
  // Turns a preallocated file into the segment that starts at log position `base`, and blocks until the segment's
  // header is durable. Returns 0 or -errno.
  // If `bytes` is given, the file may get only that size. `*bytes` is then set to the size that it has got.
  int openSegment(int64_t base, const uint8_t* header, int64_t* bytes = nullptr);
  // Gives such a segment its full size in the background, by allocating it from the offset `from` on. The results are
  // those of openAhead.
  int grow(int64_t base, int64_t from);
  // The non-blocking form of openSegment. Returns 0 if the segment is open, or -errno. -EAGAIN means that the segment
  // is still being opened in the background. The worker is woken when that is done, and should then call again.
  int openAhead(int64_t base, const uint8_t* header);
  void retireSegment(int64_t base);
  // Writes `size` bytes at `offset` of the write buffer with index `chunk` to the same offset of the given segment. If
  // `isAlone` is set, a small write is performed on the calling thread. Returns 0, -EAGAIN if kInFlightMax submissions
  // are in flight, -EINVAL if the range is not block-aligned or crosses a segment, or the -errno of an earlier I/O
  // failure.
  int submit(int chunk, int64_t offset, int64_t size, int64_t segment, bool isAlone);
  int read(int64_t position, uint8_t* target, int64_t size);
  // See BlockReader::read. The worker is woken when a background read is done.
  int64_t readBlock(int64_t position, uint8_t* target, int64_t size, bool waits) { return blocks_.read(position, target, size, waits); }
  // Waits until no write is in flight and all threads have exited. It is idempotent, and concurrent callers all wait.
  void close();

  // Gives a background writer (flusher) the next batch of submissions to write. If there is none, it blocks if `waits`
  // is set. Otherwise it returns Taken::nothing, and the next submission calls the flusher's `wake`.
  Taken takeRun(Run* run, bool waits);
  // Writes a batch of submissions on the calling thread, and blocks until the batch is durable. Returns 0 or errno.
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
  int resultAhead(int64_t base);
  int runAhead(int64_t base, std::function<int()> job);

  const LogMode mode_;
  SegmentFiles files_;
  BlockReader blocks_;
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
  // True if the background writer found nothing to write and is waiting for a call of its `wake`.
  bool isFlusherIdle_ = false;
  bool isClosing_ = false;

  // In dax (persistent memory) mode, the start position of the segment being written, or -1. That segment's file stays
  // open and mapped until writes move to another segment.
  int64_t pinnedBase_ = -1;
  SegmentFile pinned_;

  Ahead ahead_ = Ahead::none;
  int64_t aheadBase_ = -1;
  int aheadError_ = 0;
  std::vector<uint8_t> aheadHeader_;

  // Held during each fdatasync and until its error is recorded, so that no other fdatasync can succeed in between.
  std::mutex flushMutex_;
  std::mutex closeMutex_;
  bool isClosed_ = false;
};

}  // namespace synod
