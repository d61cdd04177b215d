// Writes and loads the snapshot (image) of a kv machine that has been upgraded to version 2 or later. Port of
// src/machine/kv/image. The snapshot has all keys in order, as of one moment. If a key changes before the snapshot has
// read it, its old entry is copied first. Reading merges these copies with the unchanged keys.
#pragma once
#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "kv_records.h"

namespace synod {

class KvImage final : public BlockWatcher {
 public:
  static constexpr int32_t kVersion = 3;
  static constexpr int32_t kLatestVersion = 5;
  static constexpr int32_t kHeadWords = 10;

  explicit KvImage(KvRecords* records);
  ~KvImage();
  KvImage(const KvImage&) = delete;
  KvImage& operator=(const KvImage&) = delete;

  void beforeChange(int32_t block) override;
  // Returns the snapshot's next chunk, which is valid until the next call. An empty chunk marks the end.
  const std::vector<int32_t>& read();
  int64_t bytesKept() const { return bytesKept_; }

 private:
  using Words = std::vector<int32_t>;

  void readKeys();
  void seekNext();
  void mergeKeys();
  // Advances the store's key cursor to the next entry that has not changed since the snapshot began. Returns that
  // entry's address, or 0 if there is none.
  int32_t nextUnchanged();
  bool isUnchanged(int32_t block) const { return store_.revision(block) <= revision_ && (aside_.empty() || aside_.count(textOf(block)) == 0); }
  std::string_view textOf(int32_t block) const { return bytesOf(store_.key(block)); }

  KvStore& store_;
  // The machine's revision when the snapshot began. A key with a higher revision has changed since then.
  const double revision_;
  Words history_;
  size_t historyRead_ = 0;
  bool isHeadRead_ = false;
  Words chunk_;
  // Copies of the old entries of keys that changed before the snapshot had read them, by key.
  std::map<std::string, Words, std::less<>> aside_;
  int64_t bytesKept_ = 0;
  // The last key that was written to the snapshot, or empty if there is none yet.
  std::string last_;
  // The key at which the snapshot's scan of the store resumes. Every smaller key is already in the snapshot, has a copy
  // in `aside_`, or was created after the snapshot began.
  std::string next_;
  bool isStoreRead_ = false;
};

// Loads a snapshot into an empty KvRecords, chunk by chunk.
class KvImageLoader {
 public:
  explicit KvImageLoader(KvRecords* records) : records_(*records) {}
  // Loads the snapshot's first chunk, which is its header. Returns false if memory is exhausted.
  bool begin(const int32_t* head);
  // Loads the snapshot's next chunk. Returns false if the snapshot has more data than its header declared, or if memory
  // is exhausted.
  bool load(const int32_t* words, int64_t count);
  bool isWhole() const { return historyBytes_ == 0 && keys_ == 0; }

 private:
  KvRecords& records_;
  // The history bytes and keys that remain to be loaded.
  int64_t historyBytes_ = 0;
  int64_t keys_ = 0;
  // The entry with the highest key so far, or 0.
  int32_t last_ = 0;
};

// Returns the changes since tracking began (src/machine/kv/image), or nothing if they are unknown or too large.
std::vector<int32_t> readChanges(const KvRecords& records);

// Applies changes to a loaded image, and empties its history. Returns false if memory is exhausted, or if the result
// has another number of keys than their header states.
bool applyChanges(KvRecords* records, const int32_t* words, int64_t count);

}  // namespace synod
