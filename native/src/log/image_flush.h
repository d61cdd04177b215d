// Writes a growing snapshot file back to the disk, at a lower priority than the write-ahead logs.
#pragma once
#include <cstdint>

namespace synod {

// Starts writeback of [from, end) if the logs are idle. Otherwise it leaves the range to `flushImage`. Returns 0 or
// errno.
int beginImage(const char* path, int64_t from, int64_t end);

// Blocks until [from, end) is written back, and returns 0 or errno. Unless `isUrgent` is set, it pauses between pieces
// while the logs are busy. The caller must still fsync the file, because this flushes neither the disk's cache nor the
// file's metadata.
int flushImage(const char* path, int64_t from, int64_t end, bool isUrgent);

}  // namespace synod
