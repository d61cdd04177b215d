// Allocates the blocks of the kv store. Port of src/machine/kv/arena; before the first upgrade both choose the same
// addresses. An address is a word index, and 0 means no block.
#pragma once
#include <cstdint>
#include <memory>
#include <vector>

#include "frozen_words.h"
#include "kv_block.h"
#include "reserved.h"

namespace synod {

class KvArena {
 public:
  // Empties the arena. Returns false if its address space cannot be reserved.
  bool open() {
    frozen_.reset();
    end_ = kFirstBlock;
    for (int32_t& block : free_) block = 0;
    for (int32_t& extent : extents_) extent = 0;
    idle_ = top_ = 0;
    return memory_.reserve(kWordsMax, true);
  }

  int32_t* at(int32_t block) const { return memory_.words() + block; }
  int64_t end() const { return end_; }
  double share() const { return static_cast<double>(end_) / kWordsMax; }
  const int32_t* freeBlocks() const { return free_; }

  // A block of this size class, or 0 if the arena is full. `mayMerge` must be false while images of version 2 are written.
  int32_t allocate(int32_t sizeClass, bool mayMerge) {
    const int64_t size = classWords(sizeClass);
    const int32_t released = free_[sizeClass];
    if (released != 0) {
      keep(released, size);
      free_[sizeClass] = at(released)[1];
      idle_ = std::max<int64_t>(0, idle_ - size);
      return released;
    }
    const int32_t reused = mayMerge ? reuse(static_cast<int32_t>(size)) : 0;
    if (reused != 0) {
      keep(reused, size);
      return reused;
    }
    if ((end_ & (kPageWords - 1)) + size > kPageWords) closePage();
    if (end_ + size > kWordsMax) return 0;
    const int32_t block = static_cast<int32_t>(end_);
    end_ += size;
    if (block <= kSmallWords && end_ > kSmallWords) memory_.useHugePages();
    return block;
  }

  void release(int32_t block, int32_t sizeClass) {
    keep(block, kFirstBlock);
    at(block)[1] = free_[sizeClass];
    free_[sizeClass] = block;
    idle_ += classWords(sizeClass);
  }

  // Must be called before `count` words at `block` change, so that a snapshot can copy them.
  void keep(int32_t block, int64_t count) {
    if (frozen_) frozen_->keep(block, count);
  }

  void freeze() { frozen_ = std::make_unique<FrozenWords>(memory_.words(), end_); }
  void thaw() { frozen_.reset(); }
  FrozenWords* frozen() const { return frozen_.get(); }

  // Prepares for the `end` words of an image, which are loaded from address 0.
  bool clear(const int32_t* free, int64_t end) {
    if (end < 0 || end > kWordsMax || !open()) return false;
    for (int i = 0; i < kClasses; i++) free_[i] = free[i];
    end_ = end;
    if (end_ > kSmallWords) memory_.useHugePages();
    return true;
  }

 private:
  static constexpr int64_t kPageWords = 1 << 19;
  static constexpr int64_t kWordsMax = int64_t{1} << 31;
  static constexpr int64_t kFirstBlock = 1 << kClassMin;
  // A smaller arena does not use huge pages, because a process may have thousands of arenas.
  static constexpr int64_t kSmallWords = 1 << 17;

  // Free blocks are merged once they hold this many words and an eighth of the arena.
  static constexpr int64_t kIdleWordsMin = 1 << 16;

  // Extents work as in src/machine/kv/free-extents: word 0 is the size and word 1 the next extent of the list.
  static int32_t listOf(int32_t size) {
    const int32_t power = 31 - __builtin_clz(static_cast<uint32_t>(size));
    return 4 * power + ((size >> (power - 2)) & 3);
  }

  void addExtent(int32_t address, int32_t size) {
    const int32_t list = listOf(size);
    keep(address, 2);
    at(address)[0] = size;
    at(address)[1] = extents_[list];
    extents_[list] = address;
    top_ = std::max(top_, list);
  }

  // Cuts a block from one of the smallest extents that fit. Returns 0 if none does.
  int32_t takeExtent(int32_t size) {
    for (int32_t list = listOf(size); list <= top_; list++) {
      const int32_t address = extents_[list];
      if (address == 0) continue;
      const int32_t rest = at(address)[0] - size;
      extents_[list] = at(address)[1];
      if (rest > 0) addExtent(address + size, rest);
      return address;
    }
    top_ = std::min(top_, listOf(size) - 1);
    return 0;
  }

  // Allocates a block from the free extents, or returns 0. If none fits and enough memory is idle, it first merges the
  // free blocks into extents.
  int32_t reuse(int32_t size) {
    const int32_t block = takeExtent(size);
    if (block != 0 || idle_ < kIdleWordsMin || idle_ < end_ / 8) return block;
    merge();
    return takeExtent(size);
  }

  // Turns all free blocks and extents into extents that are as long as possible within a page.
  void merge() {
    std::vector<bool> isFree(static_cast<size_t>(end_ / kLineWords));
    const auto mark = [&isFree](int32_t address, int32_t size) {
      std::fill_n(isFree.begin() + address / kLineWords, size / kLineWords, true);
    };
    for (int32_t list = 0; list < kFineClasses; list++) {
      for (int32_t block = free_[list]; block != 0; block = at(block)[1]) mark(block, classWords(list));
      for (int32_t extent = extents_[list]; extent != 0; extent = at(extent)[1]) mark(extent, at(extent)[0]);
      free_[list] = extents_[list] = 0;
    }
    idle_ = top_ = 0;
    for (size_t line = 0; line < isFree.size();) {
      const size_t start = line;
      const size_t end = std::min<size_t>((start | (kPageWords / kLineWords - 1)) + 1, isFree.size());
      while (line < end && isFree[line]) line++;
      if (line == start) line++;
      else addExtent(static_cast<int32_t>(start) * kLineWords, static_cast<int32_t>(line - start) * kLineWords);
    }
  }

  // Releases the rest of the last page as free blocks, because the next block does not fit in it.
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
  // The first free block of each size class. Word 1 of a free block links to the next.
  int32_t free_[kFineClasses] = {};
  // The number of words in the free lists, not counting blocks loaded from a snapshot.
  int64_t idle_ = 0;
  // First extent of each list. No list above `top_` has one.
  int32_t extents_[kFineClasses] = {};
  int32_t top_ = 0;
  std::unique_ptr<FrozenWords> frozen_;
};

}  // namespace synod
