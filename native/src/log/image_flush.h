// Writes a growing snapshot file back to the disk, at a lower priority than the write-ahead logs.
#pragma once
#include <cstdint>

namespace synod {

// Starts writing bytes [from, end) of a snapshot file back to the disk, if the write-ahead logs are idle. Otherwise it
// does nothing, and `flushImage` writes the range later. Returns 0 or errno.
int beginImage(const char* path, int64_t from, int64_t end);

// Blocks until bytes [from, end) of a snapshot file are written back to the disk, and returns 0 or errno. Unless
// `isUrgent` is set, it pauses between writes while the write-ahead logs are busy. The caller must still fsync the
// file, because this flushes neither the disk's cache nor the file's metadata.
int flushImage(const char* path, int64_t from, int64_t end, bool isUrgent);

}  // namespace synod
