// An exclusive flock on a log directory. It works across processes and containers, and the kernel releases it however
// its holder exits. If the file system does not support flock, the directory is used without it.
#pragma once
#include <cerrno>
#include <fcntl.h>
#include <string>
#include <sys/file.h>
#include <unistd.h>

namespace synod {

class DirectoryLock {
 public:
  explicit DirectoryLock(const std::string& directory)
      : fd_(open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC)) {
    if (fd_ < 0) return;
    const bool isHeld = flock(fd_, LOCK_EX | LOCK_NB) == 0;
    isRefused_ = !isHeld && errno == EWOULDBLOCK;
    isKnown_ = isHeld || isRefused_;
  }
  ~DirectoryLock() {
    if (fd_ >= 0) ::close(fd_);
  }
  DirectoryLock(const DirectoryLock&) = delete;
  DirectoryLock& operator=(const DirectoryLock&) = delete;

  // True if another open log holds the lock.
  bool isRefused() const { return isRefused_; }
  // True if the file system supports flock.
  bool isKnown() const { return isKnown_; }

 private:
  const int fd_;
  bool isRefused_ = false;
  bool isKnown_ = false;
};

}  // namespace synod
