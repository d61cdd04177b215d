#include "kv_order.h"

#include <algorithm>
#include <numeric>
#include <utility>

namespace synod {
namespace {

constexpr size_t kHeadBytes = 8;
constexpr size_t kLineBytes = 4 * kLineWords;

uint64_t load(const char* bytes) {
  uint64_t word;
  memcpy(&word, bytes, sizeof(word));
  return word;
}

// Returns the eight bytes after the first `skip`, padded with zeros, as a big-endian number. Keys with different heads
// sort as their heads do.
uint64_t headOf(std::string_view key, size_t skip) {
  if (skip + kHeadBytes <= key.size()) return __builtin_bswap64(load(key.data() + skip));
  if (skip >= key.size()) return 0;
  if (key.size() >= kHeadBytes) return __builtin_bswap64(load(key.data() + key.size() - kHeadBytes)) << (8 * (skip + kHeadBytes - key.size()));
  uint64_t head = 0;
  for (size_t i = skip; i < key.size(); i++) head |= uint64_t{static_cast<uint8_t>(key[i])} << (56 - 8 * (i - skip));
  return head;
}

size_t commonBytes(std::string_view one, std::string_view other) {
  const size_t most = std::min(one.size(), other.size());
  size_t at = 0;
  for (; at + kHeadBytes <= most; at += kHeadBytes) {
    const uint64_t difference = load(one.data() + at) ^ load(other.data() + at);
    if (difference != 0) return at + static_cast<size_t>(__builtin_ctzll(difference)) / 8;
  }
  while (at < most && one[at] == other[at]) at++;
  return at;
}

// Maps an expiry, which is an integer, to an unsigned number of the same order.
uint64_t ordinalOf(double expiry) { return static_cast<uint64_t>(static_cast<int64_t>(expiry)) ^ (uint64_t{1} << 63); }

__attribute__((always_inline)) inline void prefetchBytes(const void* from, size_t bytes) {
  for (size_t at = 0; at < bytes; at += kLineBytes) __builtin_prefetch(static_cast<const char*>(from) + at);
}

struct Item {
  uint64_t time;
  uint64_t head;
  int32_t block;
};

// Comparisons of random keys, such as hashed ids, are mispredicted half of the time. Items with one time are therefore
// first distributed to buckets by their heads, which leaves little to compare.
template <class IsBefore>
void sortItems(Item* items, Item* end, Item* spare, const IsBefore& isBefore) {
  constexpr int32_t kBucketsMax = 256;
  uint64_t otherTimes = 0;
  uint64_t otherHeads = 1;
  for (const Item* item = items; item < end; item++) {
    otherTimes |= item->time ^ items->time;
    otherHeads |= item->head ^ items->head;
  }
  if (otherTimes != 0 || end - items < 32) return std::sort(items, end, isBefore);
  const int32_t common = __builtin_clzll(otherHeads);
  const auto bucketOf = [common](const Item& item) { return (item.head << common) >> 56; };
  int32_t ends[kBucketsMax + 1] = {};
  for (const Item* item = items; item < end; item++) ends[bucketOf(*item) + 1] += 1;
  const int32_t largest = *std::max_element(ends, ends + kBucketsMax + 1);
  if (largest > 16) return std::sort(items, end, isBefore);
  std::partial_sum(ends, ends + kBucketsMax, ends);
  for (const Item* item = items; item < end; item++) spare[ends[bucketOf(*item)]++] = *item;
  for (Item* next = items; next < end; next++) {
    const Item& item = spare[next - items];
    Item* to = next;
    for (; to > items && isBefore(item, to[-1]); to--) *to = to[-1];
    *to = item;
  }
}

}  // namespace

// Returns the index of the child whose range contains `key`.
inline int32_t KvOrder::Branch::find(std::string_view key) const {
  if (size == 1) return 0;
  const std::string_view shared(skip <= kPrefixBytes ? prefix : separators[1].data(), skip);
  const size_t common = commonBytes(key, shared);
  if (common < skip) return common == key.size() || static_cast<uint8_t>(key[common]) < static_cast<uint8_t>(shared[common]) ? 0 : size - 1;
  const uint64_t head = headOf(key, skip);
  int32_t at = 0;
  for (int32_t left = size; left > 1; left -= left / 2) at += heads[at + left / 2] <= head ? left / 2 : 0;
  if (at == 0 || heads[at] != head) return at;
  // Reserved keys begin with the same eight bytes, so ties are common in a branch that has other keys too.
  const uint64_t tail = headOf(key, skip + kHeadBytes);
  int32_t left = at + 1;
  for (at = 0; left > 1; left -= left / 2) at += (heads[at + left / 2] < head) | (tails[at + left / 2] <= tail) ? left / 2 : 0;
  if (at == 0 || heads[at] != head || tails[at] != tail) return at;
  return static_cast<int32_t>(std::upper_bound(separators + 1, separators + at + 1, key) - separators) - 1;
}

void KvOrder::Branch::insert(int32_t at, Child child, std::string separator) {
  std::copy_backward(children + at, children + size, children + size + 1);
  std::copy_backward(heads + at, heads + size, heads + size + 1);
  std::copy_backward(tails + at, tails + size, tails + size + 1);
  std::move_backward(separators + at, separators + size, separators + size + 1);
  children[at] = child;
  separators[at] = std::move(separator);
  size += 1;
  // Only a new first or last separator can shorten the common prefix.
  if (size == 2 || ((at == 1 || at == size - 1) && commonBytes(separators[1], separators[size - 1]) != skip)) updateHeads();
  else updateHead(at);
}

// Removes a child. Its range passes to the child before it, or to the next one if it was the first.
void KvOrder::Branch::erase(int32_t at) {
  std::copy(children + at + 1, children + size, children + at);
  std::copy(heads + at + 1, heads + size, heads + at);
  std::copy(tails + at + 1, tails + size, tails + at);
  std::move(separators + at + 1, separators + size, separators + at);
  size -= 1;
}

void KvOrder::Branch::updateHead(int32_t at) {
  heads[at] = headOf(separators[at], skip);
  tails[at] = headOf(separators[at], skip + kHeadBytes);
}

void KvOrder::Branch::updateHeads() {
  if (size == 1) return;
  skip = static_cast<uint32_t>(commonBytes(separators[1], separators[size - 1]));
  if (skip <= kPrefixBytes) memcpy(prefix, separators[1].data(), skip);
  for (int32_t i = 1; i < size; i++) updateHead(i);
}

KvOrder::~KvOrder() {
  Child root{};
  root.branch = root_;
  if (root_ != nullptr) destroy(root, height_);
}

// Frees a subtree with `height` levels of branches.
void KvOrder::destroy(Child child, int32_t height) {
  if (height == 0) {
    delete child.leaf;
    return;
  }
  for (int32_t i = 0; i < child.branch->size; i++) destroy(child.branch->children[i], height - 1);
  delete child.branch;
}

void KvOrder::clear(const int32_t* memory) {
  Child root{};
  root.branch = root_;
  if (root_ != nullptr) destroy(root, height_);
  memory_ = memory;
  count_ = 0;
  waiting_.clear();
  front_ = 0;
  height_ = 1;
  root_ = new Branch();
  root_->size = 1;
  root_->children[0].leaf = new Leaf;
  first();
}

// The result is negative if the key sorts before the block, 0 if it is the block's, and positive otherwise.
inline int32_t KvOrder::compareTo(const Text& key, double expiry, int32_t block) const {
  const double other = expiryOf(block);
  if (expiry != other) return expiry < other ? -1 : 1;
  return compare(key, keyIn(memory_ + block));
}

// Returns the bytes by which an entry sorts: its key, after its big-endian expiry in an index by expiry. They are valid
// until the next call.
inline std::string_view KvOrder::sortKey(const Text& key, double expiry) {
  if (by_ == kByKey) return bytesOf(key);
  const size_t length = kHeadBytes + static_cast<size_t>(key.length);
  if (scratch_.size() < length) scratch_.resize(length);
  const uint64_t time = __builtin_bswap64(ordinalOf(expiry));
  memcpy(scratch_.data(), &time, kHeadBytes);
  if (key.length > 0) memcpy(scratch_.data() + kHeadBytes, key.words, static_cast<size_t>(key.length));
  return {scratch_.data(), length};
}

// Sets the path to the leaf whose range contains a sort key, without reading that leaf.
inline KvOrder::Child& KvOrder::descend(std::string_view key) {
  Branch* branch = root_;
  for (int32_t level = 0;; level++) {
    path_[level] = {branch, branch->find(key)};
    Child& child = path_[level].child();
    if (level + 1 == height_) return child;
    branch = child.branch;
    prefetchBytes(branch, kLineBytes + sizeof(branch->heads));
  }
}

// Keeps the steps of the path before `level`, and continues it to the first or the last leaf below them.
inline KvOrder::Child& KvOrder::descendEdge(int32_t level, bool isLast) {
  for (; level < height_; level++) {
    Branch* branch = level == 0 ? root_ : path_[level - 1].child().branch;
    path_[level] = {branch, isLast ? branch->size - 1 : 0};
  }
  return path_[height_ - 1].child();
}

// Moves the cursor to the start of the leaf at the end of the path.
inline void KvOrder::enter(const Child& child) {
  leaf_ = child.leaf;
  size_ = child.count;
  index_ = 0;
  if (leaf_->sorted < size_) sort(leaf_, size_);
}

// Adds a block to the leaf at the end of the path. Returns false if that split the leaf, which invalidates all paths.
inline bool KvOrder::push(int32_t block) {
  const Child& child = path_[height_ - 1].child();
  child.leaf->blocks[child.count] = block;
  for (int32_t level = 0; level < height_; level++) path_[level].child().count += 1;
  count_ += 1;
  if (child.count < kLeafBlocks) return true;
  split();
  return false;
}

void KvOrder::add(int32_t block) {
  const double expiry = expiryOf(block);
  if (front_ != 0 && compareTo(keyIn(memory_ + block), expiry, front_) < 0) front_ = block;
  // Blocks with one expiry stay together, because those that come later may sort first.
  const bool isTied = by_ != kByKey && expiry == lastExpiry_;
  if (waiting_.size() >= static_cast<size_t>(isTied ? kWaitingMax : kGroupBlocks)) addWaiting();
  isAscending_ = waiting_.empty() ? by_ != kByKey : isAscending_ && expiry >= lastExpiry_;
  lastExpiry_ = expiry;
  waiting_.push_back(block);
}

void KvOrder::addWaiting() {
  const auto size = static_cast<int32_t>(waiting_.size());
  if (!isAscending_ || size < kGroupBlocks || !appendWaiting())
    for (int32_t at = 0; at < size; at += kGroupBlocks) addGroup(waiting_.data() + at, std::min(kGroupBlocks, size - at));
  waiting_.clear();
}

// Appends the waiting blocks, which are in the order of their expiry. Returns false unless they expire after all others.
bool KvOrder::appendWaiting() {
  enter(descendEdge(0, true));
  if (size_ > 0 && expiryOf(leaf_->blocks[size_ - 1]) >= expiryOf(waiting_[0])) return false;
  sortBlocks(waiting_.data(), 0, static_cast<int32_t>(waiting_.size()));
  for (const int32_t block : waiting_) pushLast(block);
  return true;
}

// Adds up to kGroupBlocks blocks. They descend one level at a time, and each step prefetches what the next one reads.
void KvOrder::addGroup(const int32_t* group, int32_t size) {
  Step paths[kGroupBlocks][kHeightMax];
  for (int32_t level = 0; level < height_; level++) {
    for (int32_t i = 0; i < size; i++) {
      Branch* branch = level == 0 ? root_ : paths[i][level - 1].child().branch;
      paths[i][level] = {branch, branch->find(sortKey(group[i]))};
      __builtin_prefetch(&paths[i][level].child(), 1);
    }
    for (int32_t i = 0; i < size; i++) {
      const Child& child = paths[i][level].child();
      if (level + 1 < height_) prefetchBytes(child.branch, kLineBytes + sizeof(Branch::heads));
      else __builtin_prefetch(child.leaf->blocks + child.count, 1);
    }
  }
  bool arePathsValid = true;
  for (int32_t i = 0; i < size; i++) {
    if (arePathsValid) std::copy_n(paths[i], height_, path_);
    else descend(sortKey(group[i]));
    arePathsValid &= push(group[i]);
  }
}

void KvOrder::append(int32_t block) {
  settle();
  pushLast(block);
}

void KvOrder::pushLast(int32_t block) {
  const Child& child = descendEdge(0, true);
  if (child.leaf->sorted == child.count) child.leaf->sorted += 1;
  push(block);
}

// Sets the path to a block's leaf, and returns the block's place in that leaf, which the caller changes.
int32_t* KvOrder::locate(int32_t block) {
  settle();
  if (block == front_) front_ = 0;
  const Child& child = descend(sortKey(block));
  prefetchBytes(child.leaf, sizeof(int32_t) * static_cast<size_t>(child.count + kLineWords));
  return std::find(child.leaf->blocks, child.leaf->blocks + child.count, block);
}

void KvOrder::replace(int32_t block, int32_t moved) { *locate(block) = moved; }

void KvOrder::remove(int32_t block) {
  int32_t* place = locate(block);
  const Child& child = path_[height_ - 1].child();
  Leaf& leaf = *child.leaf;
  if (place < leaf.blocks + leaf.sorted) leaf.sorted -= 1;
  std::copy(place + 1, leaf.blocks + child.count, place);
  for (int32_t level = 0; level < height_; level++) path_[level].child().count -= 1;
  count_ -= 1;
  if (child.count < kLeafBlocks / 4) shrink();
}

// Splits the full leaf at the end of the path, and then each branch that this fills.
void KvOrder::split() {
  const Child& full = path_[height_ - 1].child();
  Leaf& leaf = *full.leaf;
  // A leaf that ascending keys have filled stays nearly full, which halves the memory for such keys. That needs a long
  // run of them, or else single keys could split off one leaf each.
  const bool isLongRun = leaf.sorted <= kLeafBlocks / 2 || leaf.sorted == kLeafBlocks;
  const int32_t kept = sort(&leaf, kLeafBlocks) && isLongRun ? kLeafBlocks - 2 : kLeafBlocks / 2;
  Child right{};
  right.leaf = new Leaf;
  right.count = right.leaf->sorted = kLeafBlocks - kept;
  std::copy(leaf.blocks + kept, leaf.blocks + kLeafBlocks, right.leaf->blocks);
  leaf.sorted = kept;
  const std::string before(sortKey(leaf.blocks[kept - 1]));
  const std::string_view after = sortKey(leaf.blocks[kept]);
  std::string separator(after.substr(0, commonBytes(before, after) + 1));

  for (int32_t level = height_ - 1; level >= 0; level--) {
    Branch& branch = *path_[level].branch;
    path_[level].child().count -= right.count;
    branch.insert(path_[level].at + 1, right, std::move(separator));
    if (branch.size < kChildren) return;
    constexpr int32_t kHalf = kChildren / 2;
    right.branch = new Branch();
    right.count = 0;
    for (int32_t i = kHalf; i < kChildren; i++) right.count += branch.children[i].count;
    std::copy_n(branch.children + kHalf, kHalf, right.branch->children);
    std::move(branch.separators + kHalf + 1, branch.separators + kChildren, right.branch->separators + 1);
    separator = std::move(branch.separators[kHalf]);
    branch.size = right.branch->size = kHalf;
    branch.updateHeads();
    right.branch->updateHeads();
  }
  auto* root = new Branch();
  root->size = 1;
  root->children[0].branch = root_;
  root->children[0].count = static_cast<int32_t>(count_) - right.count;
  root->insert(1, right, std::move(separator));
  root_ = root;
  height_ += 1;
}

// Frees the nodes on the path that a removal has emptied, and joins the small ones with a neighbour.
void KvOrder::shrink() {
  for (int32_t level = height_ - 1; level >= 0; level--) {
    const auto [branch, at] = path_[level];
    if (branch->size == 1) continue;
    if (branch->children[at].count == 0) {
      destroy(branch->children[at], height_ - 1 - level);
      branch->erase(at);
    } else if (!(at > 0 && join(level, at - 1)) && !(at + 1 < branch->size && join(level, at))) {
      break;
    }
  }
  for (; height_ > 1 && root_->size == 1; height_--) delete std::exchange(root_, root_->children[0].branch);
}

// Moves child `at + 1` of the path's branch at `level` into child `at`, if the result is at most three quarters full.
bool KvOrder::join(int32_t level, int32_t at) {
  Branch& parent = *path_[level].branch;
  Child& left = parent.children[at];
  const Child right = parent.children[at + 1];
  if (level + 1 == height_) {
    if (left.count + right.count > 3 * kLeafBlocks / 4) return false;
    std::copy_n(right.leaf->blocks, right.count, left.leaf->blocks + left.count);
    if (left.leaf->sorted == left.count) left.leaf->sorted += right.leaf->sorted;
    delete right.leaf;
  } else {
    Branch& own = *left.branch;
    if (own.size + right.branch->size > 3 * kChildren / 4) return false;
    right.branch->separators[0] = std::move(parent.separators[at + 1]);
    std::copy_n(right.branch->children, right.branch->size, own.children + own.size);
    std::move(right.branch->separators, right.branch->separators + right.branch->size, own.separators + own.size);
    own.size += right.branch->size;
    own.updateHeads();
    delete right.branch;
  }
  left.count += right.count;
  parent.erase(at + 1);
  return true;
}

// Returns the number of a leaf's sorted blocks that sort before a key.
int32_t KvOrder::lowerBound(const Leaf& leaf, const Text& key, double expiry) const {
  int32_t low = 0;
  for (int32_t high = leaf.sorted; low < high;) {
    const int32_t middle = (low + high) / 2;
    __builtin_prefetch(memory_ + leaf.blocks[(low + middle) / 2]);
    __builtin_prefetch(memory_ + leaf.blocks[(middle + high) / 2]);
    if (compareTo(key, expiry, leaf.blocks[middle]) > 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

// Sorts a leaf of `size` blocks, and returns true if they were in order already.
bool KvOrder::sort(Leaf* leaf, int32_t size) const {
  int32_t* blocks = leaf->blocks;
  // Searching for the places of a few blocks reads less memory than fetching all of them.
  if (size - leaf->sorted <= kLeafBlocks / 32 + 1) {
    bool wasSorted = true;
    for (; leaf->sorted < size; leaf->sorted++) {
      const int32_t block = blocks[leaf->sorted];
      const int32_t at = lowerBound(*leaf, keyIn(memory_ + block), expiryOf(block));
      wasSorted &= at == leaf->sorted;
      std::copy_backward(blocks + at, blocks + leaf->sorted, blocks + leaf->sorted + 1);
      blocks[at] = block;
    }
    return wasSorted;
  }
  return sortBlocks(blocks, std::exchange(leaf->sorted, size), size);
}

// Sorts `size` blocks, of which the first `sorted` are in order. Returns true if all of them were.
bool KvOrder::sortBlocks(int32_t* blocks, int32_t sorted, int32_t size) const {
  for (int32_t i = 0; i < size; i++) __builtin_prefetch(memory_ + blocks[i]);
  std::string_view shared = bytesOf(keyIn(memory_ + blocks[0]));
  for (int32_t i = 1; i < size; i++) shared = shared.substr(0, commonBytes(shared, bytesOf(keyIn(memory_ + blocks[i]))));
  Item items[kWaitingMax];
  for (int32_t i = 0; i < size; i++)
    items[i] = {ordinalOf(expiryOf(blocks[i])), headOf(bytesOf(keyIn(memory_ + blocks[i])), shared.size()), blocks[i]};
  const auto isBefore = [this](const Item& one, const Item& other) {
    if (one.time != other.time) return one.time < other.time;
    if (one.head != other.head) return one.head < other.head;
    return compare(keyIn(memory_ + one.block), keyIn(memory_ + other.block)) < 0;
  };
  Item* const end = items + size;
  Item* const middle = std::is_sorted_until(items + std::max(0, sorted - 1), end, isBefore);
  if (middle == end) return true;
  Item merged[kWaitingMax];
  sortItems(middle, end, merged, isBefore);
  std::merge(items, middle, middle, end, merged, isBefore);
  for (int32_t i = 0; i < size; i++) blocks[i] = merged[i].block;
  return false;
}

bool KvOrder::seek(const Text& key, double expiry) {
  settle();
  if (by_ == kByKey) expiry = 0;
  const Child& child = descend(sortKey(key, expiry));
  prefetchBytes(child.leaf, sizeof(Leaf));
  enter(child);
  index_ = lowerBound(*leaf_, key, expiry);
  return index_ < size_ && compareTo(key, expiry, leaf_->blocks[index_]) == 0;
}

void KvOrder::first() {
  settle();
  enter(descendEdge(0, false));
}

void KvOrder::last() {
  settle();
  enter(descendEdge(0, true));
  index_ = size_;
}

bool KvOrder::nextLeaf() {
  int32_t level = height_ - 1;
  while (level >= 0 && path_[level].at + 1 == path_[level].branch->size) level--;
  if (level < 0) return false;
  path_[level].at += 1;
  enter(descendEdge(level + 1, false));
  for (int32_t i = 0; i <= kAhead && i < size_; i++) prefetch(leaf_->blocks[i]);
  return true;
}

bool KvOrder::previousLeaf() {
  int32_t level = height_ - 1;
  while (level >= 0 && path_[level].at == 0) level--;
  if (level < 0) return false;
  path_[level].at -= 1;
  enter(descendEdge(level + 1, true));
  index_ = size_;
  return true;
}

int64_t KvOrder::rank() const {
  int64_t rank = index_;
  for (int32_t level = 0; level < height_; level++)
    for (int32_t i = 0; i < path_[level].at; i++) rank += path_[level].branch->children[i].count;
  return rank;
}

}  // namespace synod
