#include "kv_store.h"

#include <algorithm>

namespace synod {

bool KvStore::open() {
  thaw();
  watcher = nullptr;
  isFine = false;
  keys.clear();
  expiries.clear();
  bound.clear();
  used_ = 0;
  count_ = liveWords_ = 0;
  last_ = 2 * kTableMin - 2;
  return table_.reserve(2 * kTableMin) && arena_.open();
}

int32_t KvStore::insert(const KvKey& key, int32_t valueLength) {
  if (2 * (int64_t{used_} + 1) > last_ / 2 && !rehash()) return 0;
  const int32_t block = allocate(key.length, valueLength, 0);
  if (block == 0) return 0;
  copyText(key, at(block) + kBlockHeaderWords);
  link(key.hash, block);
  seekKey(key);
  keys.add(block);
  count_ += 1;
  return block;
}

// Moves the cursor of the expiry index to where the entry at `block` sorts with the expiry `timeMs`. Returns true if
// the entry is there.
bool KvStore::seekExpiry(int32_t block, double timeMs) {
  const Text key = this->key(block);
  return indexFor(timeMs).seek([this, &key, timeMs](int32_t other) {
    const double difference = timeMs - expiry(other);
    return difference != 0 ? difference : static_cast<double>(compare(key, this->key(other)));
  });
}

int32_t KvStore::setExpiry(int32_t block, int32_t hash, double timeMs) {
  if (watcher != nullptr) watcher->beforeChange(block);
  const double before = expiry(block);
  if (before == timeMs) return block;
  if (before != 0 && seekExpiry(block, before)) indexFor(before).drop();
  if (timeMs == 0) {
    keepWhole(block);
    at(block)[kSizesWord] &= ~kExpires;
    return block;
  }
  const int32_t room = withRoom(block, hash, value(block).length, kExpiryWords);
  if (room == 0) return 0;
  keepWhole(room);
  int32_t* own = at(room);
  own[kSizesWord] |= kExpires;
  writeNumber(own + expiryWord(own[kSizesWord]), timeMs);
  seekExpiry(room, timeMs);
  indexFor(timeMs).add(room);
  return room;
}

int32_t KvStore::relocate(int32_t block, int32_t hash, int32_t valueLength, int32_t extraWords) {
  const Text key = this->key(block);
  const double expires = expiry(block);
  if (expires != 0 && seekExpiry(block, expires)) indexFor(expires).drop();
  const int32_t moved = allocate(key.length, valueLength, extraWords);
  if (moved == 0) return 0;
  const int32_t kept = blockWords(key.length, std::min(valueLength, value(block).length));
  const int32_t* from = at(block);
  int32_t* to = at(moved);
  for (int32_t i = kRevisionWord; i < kept; i++) to[i] = from[i];
  setSlot(slotOf(hash, block), hash, moved);
  seekKey(key);
  keys.replace(moved);
  release(block);
  return expires == 0 ? moved : setExpiry(moved, hash, expires);
}

void KvStore::remove(int32_t block, int32_t hash) {
  if (watcher != nullptr) watcher->beforeChange(block);
  const double expires = expiry(block);
  if (expires != 0 && seekExpiry(block, expires)) indexFor(expires).drop();
  if (seekKey(key(block))) keys.drop();
  setSlot(slotOf(hash, block), hash, -1);
  release(block);
  count_ -= 1;
}

void KvStore::release(int32_t block) {
  liveWords_ -= wordsIn(at(block)[kSizesWord]);
  arena_.release(block, at(block)[kSizesWord] & 0xff);
}

uint32_t KvStore::slotOf(int32_t hash, int32_t block) const {
  uint32_t slot = slotOf(hash);
  while (table_.words()[slot + 1] != block) slot = (slot + 2) & last_;
  return slot;
}

void KvStore::setSlot(uint32_t slot, int32_t hash, int32_t block) {
  int32_t* table = table_.words();
  if (frozen_ && frozen_->words() == table) frozen_->keep(slot, 2);
  table[slot] = hash;
  table[slot + 1] = block;
}

void KvStore::link(int32_t hash, int32_t block) {
  uint32_t slot = slotOf(hash);
  while (table_.words()[slot + 1] > 0) slot = (slot + 2) & last_;
  if (table_.words()[slot + 1] == 0) used_ += 1;
  setSlot(slot, hash, block);
}

// Rebuilds the hash table without tombstones, doubling its size if needed. If a snapshot is reading the old table, that
// table is kept alive. Returns false if memory is exhausted.
bool KvStore::rehash() {
  const uint32_t slots = (last_ + 2) / 2;
  const uint32_t wanted = 4 * count_ > slots - 1 ? 2 * slots : slots;
  ReservedWords old;
  old.swap(&table_);
  if (!table_.reserve(2 * size_t{wanted})) {
    table_.swap(&old);
    return false;
  }
  last_ = 2 * wanted - 2;
  used_ = 0;
  const int32_t* words = old.words();
  for (uint32_t slot = 0; slot < 2 * slots; slot += 2)
    if (words[slot + 1] > 0) link(words[slot], words[slot + 1]);
  if (frozen_ && frozen_->words() == words) frozenTable_.swap(&old);
  return true;
}

int32_t KvStore::allocate(int32_t keyLength, int32_t valueLength, int32_t extraWords) {
  const int32_t sizeClass = classOf(blockWords(keyLength, valueLength) + extraWords, isFine);
  const int32_t block = arena_.allocate(sizeClass, isFine);
  if (block == 0) return 0;
  liveWords_ += classWords(sizeClass);
  at(block)[kSizesWord] = sizeClass | (keyLength << 8);
  at(block)[kValueLengthWord] = valueLength;
  return block;
}

void KvStore::freeze(int32_t* head) {
  thaw();
  frozen_ = std::make_unique<FrozenWords>(table_.words(), tableWords());
  arena_.freeze();
  head[0] = static_cast<int32_t>(last_ / 2);
  head[1] = used_;
  head[2] = static_cast<int32_t>(arena_.end());
  head[3] = static_cast<int32_t>(count_);
  memcpy(head + 4, arena_.freeBlocks(), kClasses * sizeof(int32_t));
}

int64_t KvStore::read(int32_t* unit) {
  if (!frozen_) return 0;
  if (!frozen_->isRead()) return frozen_->read(unit);
  return arena_.frozen()->isRead() ? 0 : arena_.frozen()->read(unit);
}

void KvStore::thaw() {
  frozen_.reset();
  frozenTable_.release();
  arena_.thaw();
}

int64_t KvStore::bytesKept() const { return frozen_ ? frozen_->bytesKept() + arena_.frozen()->bytesKept() : 0; }

bool KvStore::clear(const int32_t* head) {
  const int64_t mask = head[0];
  if (mask < int64_t{kTableMin} - 1 || (mask & (mask + 1)) != 0 || !open()) return false;
  last_ = static_cast<uint32_t>(2 * mask);
  used_ = head[1];
  count_ = head[3];
  filled_ = 0;
  sorted_ = 0;
  return table_.reserve(2 * static_cast<size_t>(mask + 1)) && arena_.clear(head + 4, head[2]);
}

bool KvStore::fill(const int32_t* words, int64_t count) {
  const int64_t table = tableWords();
  const int64_t from = filled_;
  if (from + count > table + arena_.end() || (from < table && from + count > table)) return false;
  int32_t* to = from < table ? table_.words() + from : arena_.at(0) + (from - table);
  memcpy(to, words, static_cast<size_t>(count) * 4);
  filled_ += count;
  return true;
}

bool KvStore::sort() {
  const int64_t end = std::min(sorted_ + kSortedWords, tableWords());
  for (; sorted_ < end; sorted_ += 2) {
    const int32_t block = table_.words()[sorted_ + 1];
    if (block <= 0) continue;
    liveWords_ += wordsIn(at(block)[kSizesWord]);
    seekKey(key(block));
    keys.add(block);
    if (expiry(block) == 0) continue;
    seekExpiry(block, expiry(block));
    expiries.add(block);
  }
  return sorted_ < tableWords();
}

}  // namespace synod
