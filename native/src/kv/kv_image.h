// Writes and loads the image of an upgraded kv machine. Port of src/machine/kv/image. The image has all keys in order
// as of one moment. An unread key is copied aside before its first change, and reading merges these copies with the
// unchanged keys.
#pragma once
#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "kv_records.h"

namespace synod {

class KvImage final : public BlockWatcher {
 public:
  static constexpr int32_t kVersion = 3;
  static constexpr int32_t kLatestVersion = 4;
  static constexpr int32_t kHeadWords = 10;

  explicit KvImage(KvRecords* records);
  ~KvImage();
  KvImage(const KvImage&) = delete;
  KvImage& operator=(const KvImage&) = delete;

  void beforeChange(int32_t block) override;
  // The next chunk: valid until the next call, empty at the end.
  const std::vector<int32_t>& read();
  int64_t bytesKept() const { return bytesKept_; }

 private:
  using Words = std::vector<int32_t>;

  void write(int32_t block, Words* to) const;
  void readKeys();
  void seekNext();
  void mergeKeys();
  // The next unchanged block at or after the store's cursor, or 0.
  int32_t nextUnchanged();
  bool isUnchanged(int32_t block) const { return store_.revision(block) <= revision_ && (aside_.empty() || aside_.count(textOf(block)) == 0); }
  std::string textOf(int32_t block) const {
    const Text key = store_.key(block);
    return {reinterpret_cast<const char*>(key.words), static_cast<size_t>(key.length)};
  }

  KvStore& store_;
  // The machine's revision when the snapshot began. A key with a higher revision has changed since then.
  const double revision_;
  Words history_;
  size_t historyRead_ = 0;
  bool isHeadRead_ = false;
  Words chunk_;
  // The old records of keys that changed before they were read.
  std::map<std::string, Words> aside_;
  int64_t bytesKept_ = 0;
  // The last key that was read; empty before the first.
  std::string last_;
  // The key at which the scan resumes. Every smaller key has been read, was copied before a change, or was written
  // after the snapshot began.
  std::string next_;
  bool isStoreRead_ = false;
};

// Loads an image into empty records, chunk by chunk.
class KvImageLoader {
 public:
  explicit KvImageLoader(KvRecords* records) : records_(*records) {}
  // Loads the first chunk.
  void begin(const int32_t* head);
  // Returns false if the chunk does not belong to the image or memory is exhausted.
  bool load(const int32_t* words, int64_t count);
  bool isWhole() const { return historyBytes_ == 0 && keys_ == 0; }

 private:
  KvRecords& records_;
  // The history bytes and keys that remain to be loaded.
  int64_t historyBytes_ = 0;
  int64_t keys_ = 0;
};

}  // namespace synod
