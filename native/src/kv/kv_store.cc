#include "kv_store.h"

#include <algorithm>

namespace synod {

bool KvStore::open() {
  thaw();
  watcher = nullptr;
  touched.reset();
  isFine = false;
  count_ = liveWords_ = 0;
  if (!table_.open(KvTable::kSlotsMin) || !arena_.open()) return false;
  clearIndexes();
  return true;
}

void KvStore::clearIndexes() {
  for (KvOrder* index : {&keys, &expiries, &bound}) index->clear(at(0));
}

void KvStore::note(int32_t block) {
  if (!touched->add(bytesOf(key(block)))) touched.reset();
}

// Allocates a key's block and links it in the hash table. Returns 0 if memory is exhausted.
int32_t KvStore::create(const KvKey& key, int32_t valueLength, int32_t extraWords) {
  if (!table_.makeRoom(count_, isFine)) return 0;
  const int32_t block = allocate(key.length, valueLength, extraWords);
  if (block == 0) return 0;
  copyText(key, at(block) + kBlockHeaderWords);
  table_.link(key.hash, block);
  count_ += 1;
  return block;
}

int32_t KvStore::insert(const KvKey& key, int32_t valueLength, bool willExpire) {
  const int32_t block = create(key, valueLength, willExpire && isFine ? kExpiryWords : 0);
  if (block == 0) return 0;
  keys.add(block);
  if (touched) note(block);
  return block;
}

bool KvStore::expect(int64_t keys) {
  int64_t slots = KvTable::kSlotsMin;
  while (slots <= 2 * std::min(keys, kKeysMax)) slots *= 2;
  return table_.open(slots);
}

int32_t KvStore::load(const KvKey& key, int32_t valueLength, double expiry, bool isLast) {
  const int32_t block = create(key, valueLength, expiry == 0 ? 0 : kExpiryWords);
  if (block == 0) return 0;
  if (isLast) keys.append(block);
  else keys.add(block);
  if (expiry != 0) addExpiry(block, expiry);
  return block;
}

// Sets the expiry of an entry that has none, and whose block has room for one.
void KvStore::addExpiry(int32_t block, double timeMs) {
  keepWhole(block);
  int32_t* own = at(block);
  own[kSizesWord] |= kExpires;
  writeNumber(own + expiryWord(own[kSizesWord]), timeMs);
  indexFor(timeMs).add(block);
}

void KvStore::dropExpiry(int32_t block) {
  const double timeMs = expiry(block);
  if (timeMs != 0) indexFor(timeMs).remove(block);
}

int32_t KvStore::setExpiry(int32_t block, int32_t hash, double timeMs) {
  if (watcher != nullptr) watcher->beforeChange(block);
  const double before = expiry(block);
  if (before == timeMs) return block;
  if (touched) note(block);
  if (before != 0) {
    dropExpiry(block);
    keepWhole(block);
    at(block)[kSizesWord] &= ~kExpires;
  }
  if (timeMs == 0) return block;
  const int32_t room = withRoom(block, hash, value(block).length, kExpiryWords);
  if (room != 0) addExpiry(room, timeMs);
  return room;
}

int32_t KvStore::relocate(int32_t block, int32_t hash, int32_t valueLength, int32_t extraWords) {
  const Text key = this->key(block);
  const double expires = expiry(block);
  const int32_t moved = allocate(key.length, valueLength, extraWords);
  if (moved == 0) return 0;
  dropExpiry(block);
  const int32_t kept = blockWords(key.length, std::min(valueLength, value(block).length));
  std::copy(at(block) + kRevisionWord, at(block) + kept, at(moved) + kRevisionWord);
  table_.replace(hash, block, moved);
  keys.replace(block, moved);
  release(block);
  if (expires != 0) addExpiry(moved, expires);
  return moved;
}

void KvStore::remove(int32_t block, int32_t hash) {
  if (watcher != nullptr) watcher->beforeChange(block);
  if (touched) note(block);
  dropExpiry(block);
  keys.remove(block);
  table_.unlink(hash, block);
  release(block);
  count_ -= 1;
}

void KvStore::release(int32_t block) {
  liveWords_ -= wordsIn(at(block)[kSizesWord]);
  arena_.release(block, at(block)[kSizesWord] & 0xff);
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
  table_.freeze();
  arena_.freeze();
  head[0] = static_cast<int32_t>(table_.slots() - 1);
  head[1] = table_.used();
  head[2] = static_cast<int32_t>(arena_.end());
  head[3] = static_cast<int32_t>(count_);
  memcpy(head + 4, arena_.freeBlocks(), kClasses * sizeof(int32_t));
}

int64_t KvStore::read(int32_t* unit) {
  if (table_.frozen() == nullptr) return 0;
  if (!table_.frozen()->isRead()) return table_.frozen()->read(unit);
  return arena_.frozen()->isRead() ? 0 : arena_.frozen()->read(unit);
}

void KvStore::thaw() {
  table_.thaw();
  arena_.thaw();
}

int64_t KvStore::bytesKept() const { return table_.frozen() == nullptr ? 0 : table_.frozen()->bytesKept() + arena_.frozen()->bytesKept(); }

bool KvStore::clear(const int32_t* head) {
  const int64_t mask = head[0];
  if (mask < KvTable::kSlotsMin - 1 || (mask & (mask + 1)) != 0 || !open()) return false;
  count_ = head[3];
  filled_ = 0;
  sorted_ = 0;
  if (!table_.open(mask + 1, head[1]) || !arena_.clear(head + 4, head[2])) return false;
  clearIndexes();
  return true;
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
    keys.add(block);
    if (expiry(block) != 0) expiries.add(block);
  }
  return sorted_ < tableWords();
}

}  // namespace synod
