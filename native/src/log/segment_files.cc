#include "segment_files.h"

#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <dirent.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "guarded_store.h"

namespace synod {
namespace {

// Old segments are read one at a time, so a few open files are enough for a log of any length.
constexpr size_t kOpenFilesMax = 8;
constexpr size_t kPositionDigits = 16;

}  // namespace

SegmentFiles::SegmentFiles(std::string directory, LogMode mode)
    : directory_(std::move(directory)), mode_(mode), pool_(directory_, mode) {}

int SegmentFiles::create(int64_t base, const uint8_t* header, bool isLoaded, int64_t* bytes) {
  // Close any file left by an earlier attempt to create this segment, because the new file takes over its name.
  int error = forget(base);
  SegmentFile file;
  if (error == 0) error = pool_.take(base, isLoaded, &file, bytes);
  if (error != 0) return error;
  {
    std::lock_guard<std::mutex> lock(mutex_);
    if (files_.size() >= kOpenFilesMax) closeIdle();
    files_[base] = File{file, 1, ++uses_};
  }
  error = writeHeader(file, header);
  if (error == 0) error = syncDirectory(directory_);
  release(base);
  return error;
}

int SegmentFiles::reserve(int64_t base, int64_t from) {
  SegmentFile file;
  int error = acquire(base, false, &file);
  if (error != 0) return error;
  error = pool_.reserve(file.fd, from);
  release(base);
  return error;
}

int SegmentFiles::writeHeader(const SegmentFile& file, const uint8_t* header) const {
  if (mode_ == LogMode::dax) return storeDurably(file.map, header, static_cast<size_t>(kBlockBytes));
  void* memory = nullptr;
  if (posix_memalign(&memory, kBlockBytes, kBlockBytes) != 0) return ENOMEM;
  memcpy(memory, header, kBlockBytes);
  int error = writeAll(file.fd, static_cast<uint8_t*>(memory), kBlockBytes, 0);
  free(memory);
  if (error == 0 && mode_ == LogMode::buffered && fdatasync(file.fd) != 0) error = errno;
  return error;
}

int SegmentFiles::acquire(int64_t base, bool isWritten, SegmentFile* file) {
  std::lock_guard<std::mutex> lock(mutex_);
  auto known = files_.find(base);
  if (known == files_.end()) {
    if (files_.size() >= kOpenFilesMax) closeIdle();
    SegmentFile opened;
    const int error = openSegmentFile(segmentPath(directory_, base), mode_, &opened);
    if (error != 0) return error;
    known = files_.emplace(base, File{opened, 0, 0}).first;
  }
  if (isWritten && mode_ == LogMode::dax && known->second.file.map == nullptr) {
    const int error = mapSegmentFile(&known->second.file, true);
    if (error != 0) return error;
  }
  known->second.users += 1;
  known->second.lastUse = ++uses_;
  *file = known->second.file;
  return 0;
}

void SegmentFiles::release(int64_t base) {
  std::lock_guard<std::mutex> lock(mutex_);
  const auto known = files_.find(base);
  if (known != files_.end()) known->second.users -= 1;
}

void SegmentFiles::retire(int64_t base) {
  SegmentFile file;
  {
    std::lock_guard<std::mutex> lock(mutex_);
    const auto known = files_.find(base);
    if (known != files_.end()) {
      if (known->second.users > 0) return;
      file = known->second.file;
      files_.erase(known);
    }
  }
  pool_.retire(base, file);
}

void SegmentFiles::cutAt(const SegmentFile& file, int64_t end) const {
  const int64_t size = end % kSegmentBytes;
  struct stat status {};
  // A store also faults if another program has shortened the file. That loss must stay visible.
  if (fstat(file.fd, &status) != 0 || status.st_size < size) return;
  if (lowerExtent(end) == 0 && ftruncate(file.fd, size) == 0) fsync(file.fd);
}

int SegmentFiles::lowerExtent(int64_t end) const {
  char lowered[32];
  snprintf(lowered, sizeof lowered, "%016llx.extent", static_cast<unsigned long long>(end));
  DIR* directory = opendir(directory_.c_str());
  if (directory == nullptr) return errno;
  int error = 0;
  while (const dirent* entry = readdir(directory)) {
    const char* name = entry->d_name;
    if (strspn(name, "0123456789abcdef") != kPositionDigits || strcmp(name + kPositionDigits, ".extent") != 0) continue;
    if (renameat(dirfd(directory), name, dirfd(directory), lowered) != 0) error = errno;
  }
  closedir(directory);
  return error == 0 ? syncDirectory(directory_) : error;
}

int SegmentFiles::forget(int64_t base) {
  std::lock_guard<std::mutex> lock(mutex_);
  const auto known = files_.find(base);
  if (known == files_.end()) return 0;
  if (known->second.users > 0) return EBUSY;
  closeSegmentFile(known->second.file);
  files_.erase(known);
  return 0;
}

// Closes the least recently used idle file. The caller holds the mutex.
void SegmentFiles::closeIdle() {
  auto oldest = files_.end();
  for (auto file = files_.begin(); file != files_.end(); ++file) {
    if (file->second.users > 0) continue;
    if (oldest == files_.end() || file->second.lastUse < oldest->second.lastUse) oldest = file;
  }
  if (oldest == files_.end()) return;
  closeSegmentFile(oldest->second.file);
  files_.erase(oldest);
}

void SegmentFiles::close() {
  pool_.close();
  std::lock_guard<std::mutex> lock(mutex_);
  for (const auto& file : files_) closeSegmentFile(file.second.file);
  files_.clear();
}

}  // namespace synod
