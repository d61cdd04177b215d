// Measures the size and the free space of a file system, as df and platform/free-space.ts do.
#pragma once

#include <cstdint>
#include <string>
#include <sys/vfs.h>

namespace synod {

struct VolumeSpace {
  uint64_t totalBytes = 0;
  uint64_t freeBytes = 0;
};

// Returns false if the file system does not report a size. Blocks are counted in f_frsize. f_bsize is only the
// preferred size of a transfer, which is 256 times as large on virtiofs.
inline bool measureVolume(const std::string& directory, VolumeSpace* space) {
  struct statfs fs {};
  if (statfs(directory.c_str(), &fs) != 0 || fs.f_blocks == 0) return false;
  const auto unit = static_cast<uint64_t>(fs.f_frsize > 0 ? fs.f_frsize : fs.f_bsize);
  space->totalBytes = fs.f_blocks * unit;
  space->freeBytes = fs.f_bavail * unit;
  return true;
}

}  // namespace synod
