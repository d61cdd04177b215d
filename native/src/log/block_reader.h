// Reads large blocks of old log segments on a background thread, one block at a time, so that serving a lagging replica
// does not block the worker.
//
//   read(position) ─▶ -EAGAIN … the thread reads, and calls onDone … read(position) ─▶ the bytes
//
// Each read opens the file anew instead of using SegmentFiles, so that it never keeps a segment from being retired. A
// segment that is recycled during a read yields records whose headers name other positions, which the caller rejects.
#pragma once
#include <cerrno>
#include <condition_variable>
#include <cstdlib>
#include <cstring>
#include <fcntl.h>
#include <functional>
#include <mutex>
#include <string>
#include <thread>
#include <unistd.h>

#include "segment_pool.h"

namespace synod {

class BlockReader {
 public:
  BlockReader(std::string directory, LogMode mode, std::function<void()> onDone)
      : directory_(std::move(directory)), mode_(mode), onDone_(std::move(onDone)) {}

  // Reads up to `size` bytes at the log position `position` into `target`. Both must be multiples of kBlockBytes.
  // Returns the number of bytes, which is smaller at the end of the file, or -errno. Unless `waits` is set, it returns
  // -EAGAIN until the background thread has read the block; call it again with the same arguments.
  int64_t read(int64_t position, uint8_t* target, int64_t size, bool waits) {
    if (position < 0 || size <= 0 || (position | size) % kBlockBytes != 0) return -EINVAL;
    if (waits) return readNow(position, size).moveTo(target);
    std::lock_guard<std::mutex> lock(mutex_);
    if (isClosing_) return -EBADF;
    if (state_ == State::working) return -EAGAIN;
    if (state_ == State::done) {
      state_ = State::idle;
      if (position == position_ && size == size_) return result_.moveTo(target);
      result_.moveTo(nullptr);
    }
    position_ = position;
    size_ = size;
    state_ = State::working;
    if (!thread_.joinable()) thread_ = std::thread([this] { threadMain(); });
    wanted_.notify_one();
    return -EAGAIN;
  }

  // Waits for a read in progress and stops the thread.
  void close() {
    {
      std::lock_guard<std::mutex> lock(mutex_);
      isClosing_ = true;
    }
    wanted_.notify_one();
    if (thread_.joinable()) thread_.join();
    result_.moveTo(nullptr);
  }

 private:
  enum class State { idle, working, done };

  // The aligned memory that O_DIRECT needs, and the number of bytes read into it or -errno.
  struct Result {
    void* memory = nullptr;
    int64_t size = 0;

    // Copies the bytes to `target` unless it is null, and frees the memory.
    int64_t moveTo(uint8_t* target) {
      if (target != nullptr && size > 0) memcpy(target, memory, static_cast<size_t>(size));
      free(memory);
      memory = nullptr;
      return size;
    }
  };

  Result readNow(int64_t position, int64_t size) const {
    Result result;
    if (posix_memalign(&result.memory, kBlockBytes, static_cast<size_t>(size)) != 0) return {nullptr, -ENOMEM};
    const int64_t offset = position % kSegmentBytes;
    const int direct = mode_ == LogMode::direct ? O_DIRECT : 0;
    const int fd = open(segmentPath(directory_, position - offset).c_str(), O_RDONLY | O_CLOEXEC | direct);
    if (fd < 0) return {result.memory, -errno};
    // A short read is not continued: it means the end of the file, and the caller reads any missing record directly.
    const ssize_t got = pread(fd, result.memory, static_cast<size_t>(size), offset);
    result.size = got < 0 ? -EIO : got;
    ::close(fd);
    return result;
  }

  void threadMain() {
    std::unique_lock<std::mutex> lock(mutex_);
    for (;;) {
      wanted_.wait(lock, [this] { return state_ == State::working || isClosing_; });
      if (isClosing_) return;
      lock.unlock();
      const Result result = readNow(position_, size_);
      lock.lock();
      result_ = result;
      state_ = State::done;
      onDone_();
    }
  }

  const std::string directory_;
  const LogMode mode_;
  const std::function<void()> onDone_;

  std::mutex mutex_;
  std::condition_variable wanted_;
  State state_ = State::idle;
  // The block that was requested last. They do not change while the state is `working`.
  int64_t position_ = 0;
  int64_t size_ = 0;
  Result result_;
  bool isClosing_ = false;
  std::thread thread_;
};

}  // namespace synod
