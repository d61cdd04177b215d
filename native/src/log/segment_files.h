// A small cache of the open segment files of one log.
//
//   SegmentPool ── prepared file ──▶ create: write the header ──▶ acquire … release ──▶ closed when evicted
#pragma once
#include <cstdint>
#include <functional>
#include <map>
#include <mutex>
#include <string>

#include "segment_pool.h"

namespace synod {

class SegmentFiles {
 public:
  SegmentFiles(std::string directory, LogMode mode);
  const std::string& directory() const { return directory_; }

  // Creates the segment that starts at log position `base`. On return the file, its header and its name are durable.
  // `isLoaded` says that the log is under heavy load, so the next file is allocated without being zero-filled. Returns
  // 0 or errno. For `bytes` and `grow`, see SegmentPool.
  int create(int64_t base, const uint8_t* header, bool isLoaded, int64_t* bytes = nullptr);
  // Allocates the rest of a segment without filling it. Returns 0 or errno.
  int reserve(int64_t base, int64_t from);
  int grow(int64_t base, int64_t from) { return pool_.grow(base, from); }
  // Opens a segment and keeps it open until `release`. In dax (persistent memory) mode, the file is also memory-mapped
  // if `isWritten` says that the caller will write to it. Returns 0 or errno.
  int acquire(int64_t base, bool isWritten, SegmentFile* file);
  void release(int64_t base);
  // Runs `job` on the pool's background thread.
  void runAhead(std::function<void()> job) { pool_.run(std::move(job)); }
  // Hands a segment file to the pool, which recycles or deletes it. The segment's records must be obsolete, and no
  // write to it may be in flight.
  void retire(int64_t base);
  // Lowers the log's recorded extent (src/storage/wal/extent.ts) to the log position `end`, and then truncates `file`
  // there. If this fails, recovery reports damage.
  void cutAt(const SegmentFile& file, int64_t end) const;
  // Closes all files. Every `acquire` must have been matched by a `release` before.
  void close();

 private:
  struct File {
    SegmentFile file;
    int users;
    uint64_t lastUse;
  };

  int writeHeader(const SegmentFile& file, const uint8_t* header) const;
  int lowerExtent(int64_t end) const;
  int forget(int64_t base);
  void closeIdle();

  const std::string directory_;
  const LogMode mode_;
  SegmentPool pool_;

  std::mutex mutex_;
  std::map<int64_t, File> files_;
  uint64_t uses_ = 0;
};

}  // namespace synod
