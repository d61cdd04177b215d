// The image of an upgraded kv machine (version 3, src/machine/kv/protocol/layout): all keys in their order as of one moment, read chunk by chunk while they
// change. A key that was not read yet is written down aside before its first change; reading merges both.
//
//   store   a b c | d e f g ...       aside   e as it was        next:  d from the store, e from aside, f from the store ...
//                 last key read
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
  // The next block from the store's place on that stands as it did, or 0.
  int32_t nextUnchanged();
  bool isUnchanged(int32_t block) const { return store_.revision(block) <= revision_ && (aside_.empty() || aside_.count(textOf(block)) == 0); }
  std::string textOf(int32_t block) const {
    const Text key = store_.key(block);
    return {reinterpret_cast<const char*>(key.words), static_cast<size_t>(key.length)};
  }

  KvStore& store_;
  // Keys with a later one have changed since.
  const double revision_;
  Words history_;
  size_t historyRead_ = 0;
  bool isHeadRead_ = false;
  Words chunk_;
  // Keys as they were.
  std::map<std::string, Words> aside_;
  int64_t bytesKept_ = 0;
  // The last key that was read; nothing before the first one.
  std::string last_;
  // The first key that may still stand as it did: what lies before it is read, aside, or newer.
  std::string next_;
  bool isStoreRead_ = false;
};

// Brings an image into empty records, chunk by chunk.
class KvImageLoader {
 public:
  explicit KvImageLoader(KvRecords* records) : records_(*records) {}
  // The first chunk.
  void begin(const int32_t* head);
  // False where it is none of the image, or there is no memory left.
  bool load(const int32_t* words, int64_t count);
  bool isWhole() const { return historyBytes_ == 0 && keys_ == 0; }

 private:
  KvRecords& records_;
  // What is still to come.
  int64_t historyBytes_ = 0;
  int64_t keys_ = 0;
};

}  // namespace synod
