// Keeps logs from taking the space that snapshots need in order to free them. That is a sixteenth of the volume, up to
// two segments, as in base/log-space.ts.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <mutex>
#include <string>
#include <sys/stat.h>
#include <utility>

#include "layout.generated.h"
#include "volume_space.h"

namespace synod {

// One log's view of its volume. Any thread may call it.
class Headroom {
 public:
  explicit Headroom(std::string directory) : directory_(std::move(directory)) {
    struct stat status {};
    if (stat(directory_.c_str(), &status) == 0) device_ = status.st_dev;
  }

  // True if allocating `bytes`, and all that the logs of this process have claimed, would take the headroom.
  bool isTakenBy(int64_t bytes) const {
    // The claims are read first, so that one which is written meanwhile is not missed.
    const int64_t wanted = bytes + claimedOnVolume();
    VolumeSpace space;
    if (!measureVolume(directory_, &space)) return false;
    const uint64_t headroom = std::min<uint64_t>(space.totalBytes / 16, 2 * layout::LOG_SEGMENT_BYTES);
    return space.freeBytes < static_cast<uint64_t>(wanted) + headroom;
  }

  // Sets the space that this log is about to write, on a file system that cannot allocate it ahead.
  void claim(int64_t bytes) {
    std::lock_guard<std::mutex> lock(claims().mutex);
    claims().bytes[device_] += bytes - std::exchange(claimed_, bytes);
  }

 private:
  struct Claims {
    std::mutex mutex;
    std::map<dev_t, int64_t> bytes;
  };

  // It is never destroyed, because a log's thread may outlive the static objects.
  static Claims& claims() {
    static Claims* const all = new Claims;
    return *all;
  }

  int64_t claimedOnVolume() const {
    std::lock_guard<std::mutex> lock(claims().mutex);
    return claims().bytes[device_];
  }

  const std::string directory_;
  dev_t device_ = 0;
  int64_t claimed_ = 0;
};

}  // namespace synod
