// Allocates the memory blocks in which the kv store keeps its entries. An address is an index of 32-bit words, and 0
// means no block. This is a port of src/machine/kv/arena. Until the kv machine's first version upgrade, both
// implementations choose the same addresses.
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
  // The fraction of the address space that is in use. Close to the end of that space, released blocks count as used
  // too, because they may be too scattered for later allocations.
  double share(int64_t liveWords) const {
    return static_cast<double>(end_ > kWordsMax / 32 * 31 ? end_ : liveWords) / kWordsMax;
  }
  const int32_t* freeBlocks() const { return free_; }

  // Returns the address of a block of this size class, or 0 if the arena is full. `mayMerge` allows merging adjacent
  // free blocks. It must be false while the store writes snapshots in format 2, which cannot describe merged blocks.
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

  // Lets a snapshot in progress save the old contents of `count` 32-bit words at `block`. Must be called before they
  // change.
  void keep(int32_t block, int64_t count) {
    if (frozen_) frozen_->keep(block, count);
  }

  void freeze() { frozen_ = std::make_unique<FrozenWords>(memory_.words(), end_); }
  void thaw() { frozen_.reset(); }
  FrozenWords* frozen() const { return frozen_.get(); }

  // Empties the arena to restore a snapshot of `end` 32-bit words, which the caller then copies to address 0. `free`
  // holds the snapshot's free lists. Returns false if `end` is invalid or memory cannot be reserved.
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
  // An arena uses huge pages only once it grows beyond this many words, because a process may have thousands of small
  // arenas.
  static constexpr int64_t kSmallWords = 1 << 17;

  // Adjacent free blocks are merged only once the free blocks total at least this many words and at least an eighth of
  // the arena.
  static constexpr int64_t kIdleWordsMin = 1 << 16;

  // Returns the index of the free list for an extent (a range of merged free blocks) of `size` words. As in
  // src/machine/kv/free-extents, word 0 of an extent holds its size, and word 1 links to the next extent of its list.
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

  // Allocates `size` words from one of the smallest free ranges (extents) that are large enough. Returns the address,
  // or 0 if there is no such range.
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

  // Allocates `size` words from the ranges of merged free blocks (extents), or returns 0. If no extent is large enough
  // and enough memory is in the free lists, it merges the free blocks and tries again.
  int32_t reuse(int32_t size) {
    const int32_t block = takeExtent(size);
    if (block != 0 || idle_ < kIdleWordsMin || idle_ < end_ / 8) return block;
    merge();
    return takeExtent(size);
  }

  // Merges all adjacent free memory into ranges (extents) that are as long as possible without crossing a page
  // boundary.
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

  // Adds the unused end of the arena's last page to the free lists. Called when a new block does not fit in that page.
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
  // The heads of the lists of merged free ranges (extents), by size. All lists with an index above `top_` are empty.
  int32_t extents_[kFineClasses] = {};
  int32_t top_ = 0;
  std::unique_ptr<FrozenWords> frozen_;
};

}  // namespace synod
