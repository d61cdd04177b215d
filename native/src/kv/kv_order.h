// An ordered index of the kv store's entries (blocks), with one cursor. It yields the same order as
// src/machine/kv/ordered-index, but is a B+ tree, built so that a write reads no other entry's block:
//
//   branch  | common prefix | 8 further bytes of each separator | children with their counts | separators |
//   leaf    | sorted addresses | addresses in order of arrival |
//
// Branches own their separators. `add` appends an address to its leaf, and `remove` searches the leaf for the address.
// A leaf is sorted only when it splits or when the cursor enters it, and its blocks are then fetched together, so that
// their cache misses overlap. For the same reason, added blocks wait until they can descend the tree as a group.
// Keys with one TTL arrive in the order of their expiry, so such a group is sorted and appended without any search.
#pragma once
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "kv_block.h"

namespace synod {

class KvOrder {
 public:
  enum By { kByKey, kByExpiryAndKey };

  explicit KvOrder(By by) : by_(by) {}
  KvOrder(const KvOrder&) = delete;
  KvOrder& operator=(const KvOrder&) = delete;
  ~KvOrder();

  // Empties the index. Addresses count 32-bit words from `memory`.
  void clear(const int32_t* memory);
  int64_t count() const { return count_ + static_cast<int64_t>(waiting_.size()); }

  // These four invalidate the cursor. A block's key and expiry must not change while it is in the index.
  void add(int32_t block);
  // A faster `add` for a block that sorts after all others.
  void append(int32_t block);
  void remove(int32_t block);
  // Replaces `block` with `moved`, which sorts in the same place.
  void replace(int32_t block, int32_t moved);

  // Moves the cursor to the first block at or after a key, and returns true on an exact match. An index by key ignores
  // `expiry`.
  bool seek(const Text& key, double expiry = 0);
  void first();
  // Returns the first block, or 0 if there is none. It invalidates the cursor.
  int32_t front() {
    if (front_ == 0 && count() > 0) {
      first();
      front_ = block();
    }
    return front_;
  }
  // Moves the cursor past the last block.
  void last();

  // Returns the address of the entry at the cursor, or 0 at the end of the index.
  int32_t block() { return index_ < size_ || nextLeaf() ? leaf_->blocks[index_] : 0; }
  void next() {
    index_ += 1;
    if (index_ + kAhead < size_) prefetch(leaf_->blocks[index_ + kAhead]);
  }
  // Moves the cursor back by one entry and returns that entry's address, or 0 if the cursor was at the start.
  int32_t previous() {
    if (index_ == 0 && !previousLeaf()) return 0;
    index_ -= 1;
    if (index_ >= kAhead) prefetch(leaf_->blocks[index_ - kAhead]);
    return leaf_->blocks[index_];
  }
  // Returns the address `distance` entries after the cursor, or 0 if that is in another leaf.
  int32_t peek(int32_t distance) const { return index_ + distance < size_ ? leaf_->blocks[index_ + distance] : 0; }
  // The number of blocks before the cursor.
  int64_t rank() const;

 private:
  // Tests build the index with tiny nodes, so that a few hundred keys make a deep tree.
#if defined(SYNOD_SMALL_NODES)
  static constexpr int32_t kLeafBlocks = 12;
  static constexpr int32_t kChildren = 8;
  static constexpr int32_t kWaitingMax = 40;
#else
  static constexpr int32_t kLeafBlocks = 125;
  static constexpr int32_t kChildren = 64;
  static constexpr int32_t kWaitingMax = 1024;
#endif
  // Each further level takes kChildren / 2 times as many insertions, so no tree reaches this height.
  static constexpr int32_t kHeightMax = 16;
  // A scan prefetches the block that is this many entries ahead of the cursor.
  static constexpr int32_t kAhead = 6;
  static constexpr int32_t kGroupBlocks = 16;
  static constexpr size_t kPrefixBytes = 56;

  struct Leaf {
    // The number of leading addresses that are in order. The leaf's size is its count in the parent.
    int32_t sorted = 0;
    int32_t blocks[kLeafBlocks];
  };
  struct Branch;
  struct Child {
    union {
      Leaf* leaf;
      Branch* branch;
    };
    // The number of blocks below this child. It is 0 only in an empty index.
    int32_t count;
  };
  // Child i holds the blocks whose sort keys are at or after separator i and before separator i + 1. Separator 0 is
  // unused.
  struct Branch {
    int32_t size = 0;
    // All separators share their first `skip` bytes. `prefix` has a copy of those if they fit, and `heads` has the
    // next eight bytes of each separator as a big-endian number. `tails` has the eight bytes after those.
    uint32_t skip = 0;
    char prefix[kPrefixBytes];
    uint64_t heads[kChildren];
    Child children[kChildren];
    uint64_t tails[kChildren];
    std::string separators[kChildren];

    int32_t find(std::string_view key) const;
    void insert(int32_t at, Child child, std::string separator);
    void erase(int32_t at);
    void updateHead(int32_t at);
    void updateHeads();
  };
  struct Step {
    Branch* branch;
    int32_t at;
    Child& child() const { return branch->children[at]; }
  };

  __attribute__((always_inline)) void prefetch(int32_t block) const {
    __builtin_prefetch(memory_ + block);
    __builtin_prefetch(memory_ + block + kLineWords);
  }
  double expiryOf(int32_t block) const { return by_ == kByKey ? 0 : expiryIn(memory_ + block); }
  int32_t compareTo(const Text& key, double expiry, int32_t block) const;
  std::string_view sortKey(const Text& key, double expiry);
  std::string_view sortKey(int32_t block) { return sortKey(keyIn(memory_ + block), expiryOf(block)); }

  Child& descend(std::string_view key);
  Child& descendEdge(int32_t level, bool isLast);
  int32_t* locate(int32_t block);
  void enter(const Child& child);
  bool nextLeaf();
  bool previousLeaf();

  int32_t lowerBound(const Leaf& leaf, const Text& key, double expiry) const;
  bool sort(Leaf* leaf, int32_t size) const;
  bool sortBlocks(int32_t* blocks, int32_t sorted, int32_t size) const;
  void settle() {
    if (!waiting_.empty()) addWaiting();
  }
  void addWaiting();
  bool appendWaiting();
  void addGroup(const int32_t* group, int32_t size);
  void pushLast(int32_t block);
  bool push(int32_t block);
  void split();
  void shrink();
  bool join(int32_t level, int32_t at);
  static void destroy(Child child, int32_t height);

  const By by_;
  const int32_t* memory_ = nullptr;
  // The number of blocks in the tree, and the added blocks that have yet to enter it.
  int64_t count_ = 0;
  std::vector<int32_t> waiting_;
  // The expiry of the block that was added last, and whether the waiting blocks came in the order of their expiry.
  double lastExpiry_ = 0;
  bool isAscending_ = false;
  // The first block, or 0 if it is not known. Every command asks for it, to find out whether a key has expired.
  int32_t front_ = 0;
  Branch* root_ = nullptr;
  // The number of levels of branches.
  int32_t height_ = 0;
  // The cursor: the path from the root, the leaf at its end with that leaf's size, and a position in the leaf.
  Leaf* leaf_ = nullptr;
  int32_t size_ = 0;
  int32_t index_ = 0;
  Step path_[kHeightMax] = {};
  // Holds the most recent sort key of an index by expiry.
  std::string scratch_;
};

}  // namespace synod
