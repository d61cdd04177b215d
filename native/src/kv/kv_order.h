// A sorted index of the kv store's entries (blocks), with one cursor. It is an array of leaves, each of which holds the
// addresses of up to 256 entries. Port of src/machine/kv/ordered-index.
#pragma once
#include <algorithm>
#include <cstdint>
#include <memory>
#include <vector>

namespace synod {

class KvOrder {
 public:
  int64_t count() const { return count_; }

  // Moves the cursor to the first block at or after a key and returns true on an exact match. `compare(block)` is
  // negative if the key sorts before the block.
  template <class Compare>
  bool seek(const Compare& compare) {
    size_t low = 0;
    size_t high = leaves_.size();
    while (high - low > 1) {
      const size_t middle = (low + high) / 2;
      if (compare(leaves_[middle]->blocks[0]) < 0) high = middle;
      else low = middle;
    }
    leaf_ = low;
    const Leaf& leaf = *leaves_[leaf_];
    int32_t first = 0;
    int32_t last = leaf.size;
    while (first < last) {
      const int32_t middle = (first + last) / 2;
      const double sign = compare(leaf.blocks[middle]);
      if (sign == 0) {
        index_ = middle;
        return true;
      }
      if (sign < 0) last = middle;
      else first = middle + 1;
    }
    index_ = first;
    return false;
  }

  void first() {
    leaf_ = 0;
    index_ = 0;
  }

  // Moves the cursor past the last block.
  void last() {
    leaf_ = leaves_.size() - 1;
    index_ = leaves_[leaf_]->size;
  }

  // Returns the address of the entry at the cursor, or 0 at the end of the index. A cursor past the end of a leaf first
  // advances to the next leaf.
  int32_t block() {
    if (index_ < leaves_[leaf_]->size) return leaves_[leaf_]->blocks[index_];
    if (leaf_ + 1 >= leaves_.size()) return 0;
    leaf_ += 1;
    index_ = 0;
    return leaves_[leaf_]->blocks[0];
  }

  void next() { index_ += 1; }

  // Moves the cursor back by one entry and returns that entry's address, or 0 if the cursor was at the start.
  int32_t previous() {
    if (index_ == 0) {
      if (leaf_ == 0) return 0;
      leaf_ -= 1;
      index_ = leaves_[leaf_]->size;
    }
    index_ -= 1;
    return leaves_[leaf_]->blocks[index_];
  }

  // The number of blocks before the cursor.
  int64_t rank() const {
    int64_t rank = index_;
    for (size_t leaf = 0; leaf < leaf_; leaf++) rank += leaves_[leaf]->size;
    return rank;
  }

  // Inserts a block at the cursor, after a `seek` that found no match.
  void add(int32_t block) {
    if (leaves_[leaf_]->size == kLeafBlocks) split();
    Leaf& leaf = *leaves_[leaf_];
    std::copy_backward(leaf.blocks + index_, leaf.blocks + leaf.size, leaf.blocks + leaf.size + 1);
    leaf.blocks[index_] = block;
    leaf.size += 1;
    count_ += 1;
  }

  // Removes the block that `seek` found and leaves the cursor on the next one.
  void drop() {
    count_ -= 1;
    Leaf& leaf = *leaves_[leaf_];
    if (leaf.size == 1 && leaves_.size() > 1) {
      leaves_.erase(leaves_.begin() + static_cast<std::ptrdiff_t>(leaf_));
      index_ = 0;
      if (leaf_ >= leaves_.size()) last();
      return;
    }
    std::copy(leaf.blocks + index_ + 1, leaf.blocks + leaf.size, leaf.blocks + index_);
    leaf.size -= 1;
    if (leaf.size < kLeafBlocks / 4) merge();
  }

  // Updates the address of the block that `seek` found.
  void replace(int32_t block) { leaves_[leaf_]->blocks[index_] = block; }

  void clear() {
    leaves_.clear();
    leaves_.push_back(std::make_unique<Leaf>());
    count_ = 0;
    first();
  }

 private:
  static constexpr int32_t kLeafBlocks = 256;
  struct Leaf {
    int32_t size = 0;
    int32_t blocks[kLeafBlocks];
  };

  // Splits a full leaf in half. If the insertion is at the very end of the index, the leaf stays full and an empty leaf
  // is added instead. That halves the memory used when keys are inserted in sorted order.
  void split() {
    const bool isEnd = leaf_ + 1 == leaves_.size() && index_ == kLeafBlocks;
    const int32_t kept = isEnd ? kLeafBlocks : kLeafBlocks / 2;
    auto other = std::make_unique<Leaf>();
    Leaf& leaf = *leaves_[leaf_];
    std::copy(leaf.blocks + kept, leaf.blocks + kLeafBlocks, other->blocks);
    other->size = kLeafBlocks - kept;
    leaf.size = kept;
    leaves_.insert(leaves_.begin() + static_cast<std::ptrdiff_t>(leaf_) + 1, std::move(other));
    if (index_ < kept || (index_ == kept && !isEnd)) return;
    leaf_ += 1;
    index_ -= kept;
  }

  // Merges a nearly empty leaf with a neighbour.
  void merge() {
    const int32_t size = leaves_[leaf_]->size;
    if (leaf_ + 1 < leaves_.size() && size + leaves_[leaf_ + 1]->size <= kLeafBlocks / 2) {
      join(leaf_);
    } else if (leaf_ > 0 && leaves_[leaf_ - 1]->size + size <= kLeafBlocks / 2) {
      index_ += leaves_[leaf_ - 1]->size;
      leaf_ -= 1;
      join(leaf_);
    }
  }

  // Appends the entries of leaf `leaf + 1` to leaf `leaf`, and removes the emptied leaf.
  void join(size_t leaf) {
    Leaf& own = *leaves_[leaf];
    const Leaf& next = *leaves_[leaf + 1];
    std::copy(next.blocks, next.blocks + next.size, own.blocks + own.size);
    own.size += next.size;
    leaves_.erase(leaves_.begin() + static_cast<std::ptrdiff_t>(leaf) + 1);
  }

  std::vector<std::unique_ptr<Leaf>> leaves_;
  size_t leaf_ = 0;
  int32_t index_ = 0;
  int64_t count_ = 0;
};

}  // namespace synod
