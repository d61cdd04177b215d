// The memory of the kv store's blocks: twin of src/machine/kv/arena, to the word. A block's address is its word; 0 means none.
#pragma once
#include <cstdint>
#include <memory>

#include "frozen_words.h"
#include "kv_block.h"
#include "reserved.h"

namespace synod {

class KvArena {
 public:
  // Empty; false where the system has no addresses for it.
  bool open() {
    frozen_.reset();
    end_ = kFirstBlock;
    for (int32_t& block : free_) block = 0;
    return memory_.reserve(kWordsMax, ReservedWords::kLargePage);
  }

  int32_t* at(int32_t block) const { return memory_.words() + block; }
  int64_t end() const { return end_; }
  double share() const { return static_cast<double>(end_) / kWordsMax; }
  const int32_t* freeBlocks() const { return free_; }

  // A block of this size class; 0 where all of the arena is used.
  int32_t allocate(int32_t sizeClass) {
    const int64_t size = classWords(sizeClass);
    const int32_t released = free_[sizeClass];
    if (released != 0) {
      keep(released, size);
      free_[sizeClass] = at(released)[1];
      return released;
    }
    if ((end_ & (kPageWords - 1)) + size > kPageWords) closePage();
    if (end_ + size > kWordsMax) return 0;
    const int32_t block = static_cast<int32_t>(end_);
    end_ += size;
    if (block <= kSmallWords && end_ > kSmallWords) memory_.join(ReservedWords::kLargePage);
    return block;
  }

  void release(int32_t block, int32_t sizeClass) {
    keep(block, kFirstBlock);
    at(block)[1] = free_[sizeClass];
    free_[sizeClass] = block;
  }

  // `count` words from `block` on are about to change.
  void keep(int32_t block, int64_t count) {
    if (frozen_) frozen_->keep(block, count);
  }

  void freeze() { frozen_ = std::make_unique<FrozenWords>(memory_.words(), end_); }
  void thaw() { frozen_.reset(); }
  FrozenWords* frozen() const { return frozen_.get(); }

  // The words of an image come next, from address 0 on: `end` of them.
  bool clear(const int32_t* free, int64_t end) {
    if (end < 0 || end > kWordsMax || !open()) return false;
    for (int i = 0; i < kClasses; i++) free_[i] = free[i];
    end_ = end;
    if (end_ > kSmallWords) memory_.join(ReservedWords::kLargePage);
    return true;
  }

 private:
  static constexpr int64_t kPageWords = 1 << 19;
  static constexpr int64_t kWordsMax = int64_t{1} << 31;
  static constexpr int64_t kFirstBlock = 1 << kClassMin;
  // A machine that holds less has small pages: there may be thousands of them.
  static constexpr int64_t kSmallWords = 1 << 17;

  // The rest of the last page becomes free blocks: the next block does not fit it.
  void closePage() {
    const int64_t pageEnd = (end_ | (kPageWords - 1)) + 1;
    while (end_ < pageEnd) {
      const int32_t sizeClass = __builtin_ctzll(static_cast<uint64_t>(end_));
      release(static_cast<int32_t>(end_), sizeClass);
      end_ += int64_t{1} << sizeClass;
    }
  }

  ReservedWords memory_;
  int64_t end_ = kFirstBlock;
  // First free block of each size; word 1 of a free block names the next.
  int32_t free_[kFineClasses] = {};
  std::unique_ptr<FrozenWords> frozen_;
};

}  // namespace synod
