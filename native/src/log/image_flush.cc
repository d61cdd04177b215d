// Paces snapshot writes so that they do not delay the write-ahead logs. A log flush waits for all writes that the disk
// has queued before it. So while the logs are busy, a snapshot is written in small pieces, each started when no log
// write is in flight and followed by a pause.
//
//   logs idle:  ████████████████   large pieces, two in flight
//   logs busy:  █···█···█···█···   small pieces, one at a time, with pauses
#include "image_flush.h"

#include <algorithm>
#include <cerrno>
#include <fcntl.h>
#include <unistd.h>

#include "log_traffic.h"

namespace synod {
namespace {

#if defined(__linux__)

constexpr int64_t kPieceBytes = 1 << 18;
constexpr int64_t kQuietPieceBytes = 1 << 21;
// The logs count as idle if they have written nothing for this long.
constexpr int64_t kQuietNs = 20 * 1000000ll;
// The maximum time for which a snapshot write waits until no log write is in flight, and the interval at which it
// checks.
constexpr int64_t kGapWaitNs = 2 * 1000000ll;
constexpr int64_t kPollNs = 50 * 1000ll;
// While the write-ahead logs are busy, each snapshot write is followed by a pause of this many times the write's
// duration.
constexpr int64_t kPauseFactor = 2;
// Snapshot writes stop pausing for the write-ahead logs once the logs have written more than this many bytes per
// snapshot byte. Otherwise busy logs would grow faster than snapshots allow them to be truncated.
constexpr int64_t kLogBytesPerImageByte = 2;

class File {
 public:
  explicit File(const char* path) : fd_(open(path, O_RDONLY | O_CLOEXEC)) {}
  ~File() {
    if (fd_ >= 0) close(fd_);
  }
  int fd() const { return fd_; }

 private:
  const int fd_;
};

void sleepNs(int64_t ns) {
  timespec left{ns / 1000000000, ns % 1000000000};
  while (nanosleep(&left, &left) != 0 && errno == EINTR) {
  }
}

bool areLogsQuiet() { return LogTraffic::instance().quietNs() >= kQuietNs; }

void waitForGap() {
  const int64_t end = LogTraffic::nowNs() + kGapWaitNs;
  while (LogTraffic::instance().isInFlight() && LogTraffic::nowNs() < end) sleepNs(kPollNs);
}

int begin(int fd, int64_t from, int64_t end) { return sync_file_range(fd, from, end - from, SYNC_FILE_RANGE_WRITE) == 0 ? 0 : errno; }

int finish(int fd, int64_t from, int64_t end) {
  const unsigned whole = SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER;
  return sync_file_range(fd, from, end - from, whole) == 0 ? 0 : errno;
}

int writePiece(int fd, int64_t from, int64_t end) {
  waitForGap();
  const int64_t start = LogTraffic::nowNs();
  const int error = finish(fd, from, end);
  sleepNs(kPauseFactor * (LogTraffic::nowNs() - start));
  return error;
}

}  // namespace

int beginImage(const char* path, int64_t from, int64_t end) {
  if (!areLogsQuiet()) return 0;
  const File file(path);
  return file.fd() < 0 ? errno : begin(file.fd(), from, end);
}

int flushImage(const char* path, int64_t from, int64_t end, bool isUrgent) {
  const File file(path);
  if (file.fd() < 0) return errno;
  const int64_t logBytesBefore = LogTraffic::instance().bytes();
  int error = 0;
  for (int64_t at = from; error == 0 && at < end;) {
    const int64_t logBytes = LogTraffic::instance().bytes() - logBytesBefore;
    const bool isBehind = logBytes > kLogBytesPerImageByte * (at - from + kPieceBytes);
    const bool isFast = isUrgent || isBehind || areLogsQuiet();
    const int64_t next = std::min(end, at + (isFast ? kQuietPieceBytes : kPieceBytes));
    if (isFast) {
      error = begin(file.fd(), at, std::min(end, next + kQuietPieceBytes));
      if (error == 0) error = finish(file.fd(), at, next);
    } else {
      error = writePiece(file.fd(), at, next);
    }
    at = next;
  }
  return error;
}

#else

}  // namespace

int beginImage(const char*, int64_t, int64_t) { return 0; }

int flushImage(const char* path, int64_t, int64_t, bool) {
  const int fd = open(path, O_RDONLY | O_CLOEXEC);
  if (fd < 0) return errno;
  const int error = fsync(fd) == 0 ? 0 : errno;
  close(fd);
  return error;
}

#endif

}  // namespace synod
