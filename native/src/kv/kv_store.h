// Stores keys and values in flat memory. Port of src/machine/kv/hash-table. Before the first upgrade both choose the
// same addresses and table slots, so that their images of version 2 are identical.
//
//   table  | hash, block | hash, block | ...          block 0 = free slot, -1 = tombstone
//
// The blocks (kv_block.h) are also in ordered indexes, by key and by expiry. Overwriting a value in place changes no
// index.
#pragma once
#include <cstdint>
#include <memory>

#include "frozen_words.h"
#include "kv_arena.h"
#include "kv_block.h"
#include "kv_order.h"
#include "reserved.h"

namespace synod {

struct KvKey : Text {
  int32_t hash;
};

// Implemented by a snapshot that reads in key order and needs the old contents of blocks.
class BlockWatcher {
 public:
  virtual void beforeChange(int32_t block) = 0;

 protected:
  ~BlockWatcher() = default;
};

class KvStore {
 public:
  // Words of the head of an image of version 2.
  static constexpr int32_t kHeadWords = 4 + kClasses;

  // Empties the store. Returns false if its memory cannot be reserved.
  bool open();

  static int32_t hashOf(const Text& key) {
    uint32_t hash = static_cast<uint32_t>(key.length);
    const int32_t whole = key.length >> 2;
    for (int32_t i = 0; i < whole; i++) hash = mix(hash, key.words[i]);
    if ((key.length & 3) > 0) hash = mix(hash, lastWord(key.words[whole], key.length));
    hash = (hash ^ (hash >> 16)) * 0x85ebca6bu;
    return static_cast<int32_t>(hash ^ (hash >> 13));
  }
  static KvKey keyOf(const int32_t* words, int32_t length) {
    const Text text{words, length};
    return KvKey{text, hashOf(text)};
  }

  // Prefetches the table slot that `find` reads first.
  void prefetchSlot(int32_t hash) const { __builtin_prefetch(&table_.words()[slotOf(hash)]); }
  // Prefetches `bytes` of the block. It must be inlined, because GCC drops calls to functions that only prefetch.
  __attribute__((always_inline)) void prefetchBlock(int32_t hash, int32_t bytes) const {
    const int32_t* table = table_.words();
    uint32_t slot = slotOf(hash);
    while (table[slot] != hash && table[slot + 1] != 0) slot = (slot + 2) & last_;
    if (table[slot + 1] <= 0) return;
    const int32_t* block = at(table[slot + 1]);
    __builtin_prefetch(block, 1);
    __builtin_prefetch(block + kLineWords, 1);
    for (int32_t word = 2 * kLineWords; word < std::min(bytes / 4, kFetchedWordsMax); word += kLineWords) __builtin_prefetch(block + word, 1);
  }

  // Block of a key, or 0.
  int32_t find(const KvKey& key) const {
    const int32_t* table = table_.words();
    for (uint32_t slot = slotOf(key.hash);; slot = (slot + 2) & last_) {
      const int32_t block = table[slot + 1];
      if (block == 0) return 0;
      if (block > 0 && table[slot] == key.hash && hasKey(block, key)) return block;
    }
  }

  // These return the block, which may have moved, or 0 if memory is exhausted.
  int32_t insert(const KvKey& key, int32_t valueLength);
  int32_t resize(int32_t block, int32_t hash, int32_t valueLength) {
    if (watcher != nullptr) watcher->beforeChange(block);
    const bool expires = (at(block)[kSizesWord] & kExpires) != 0;
    const int32_t room = withRoom(block, hash, valueLength, expires ? kExpiryWords : 0);
    if (room == 0) return 0;
    keepWhole(room);
    at(room)[kValueLengthWord] = valueLength;
    return room;
  }
  int32_t setExpiry(int32_t block, int32_t hash, double timeMs);
  void remove(int32_t block, int32_t hash);

  int32_t* at(int32_t block) const { return arena_.at(block); }
  Text key(int32_t block) const { return {at(block) + kBlockHeaderWords, (at(block)[kSizesWord] >> 8) & 0x7fff}; }
  int32_t* valueAt(int32_t block) const { return at(block) + kBlockHeaderWords + wordsOf(key(block).length); }
  Text value(int32_t block) const { return {valueAt(block), at(block)[kValueLengthWord]}; }
  double revision(int32_t block) const { return numberAt(at(block) + kRevisionWord); }
  void setRevision(int32_t block, double revision) { writeNumber(at(block) + kRevisionWord, revision); }
  double expiry(int32_t block) const {
    const int32_t sizes = at(block)[kSizesWord];
    return (sizes & kExpires) == 0 ? 0 : numberAt(at(block) + expiryWord(sizes));
  }

  // Moves the cursor of `keys` to the first key at or after this one. Returns true on an exact match.
  bool seekKey(const Text& key) {
    return keys.seek([this, &key](int32_t block) { return static_cast<double>(compare(key, this->key(block))); });
  }

  // Starts a view for an image of version 2 and writes kHeadWords to `head`. `read` returns it unit by unit, then 0
  // words.
  void freeze(int32_t* head);
  int64_t read(int32_t* unit);
  void thaw();
  int64_t bytesKept() const;

  // Empties the store for an image with this head. Call `fill` with its words, then `sort` until it returns false.
  bool clear(const int32_t* head);
  bool fill(const int32_t* words, int64_t count);
  bool sort();

  KvOrder keys;
  KvOrder expiries;
  // Indexes the keys that expire at a calendar date or with a lease, both stored as a negative expiry. Dates sort
  // first, followed by the keys of each lease.
  KvOrder bound;
  // The first block with this negative expiry, or 0.
  int32_t firstBound(double timeMs) {
    bound.seek([this, timeMs](int32_t other) { return timeMs <= expiry(other) ? -1.0 : 1.0; });
    const int32_t block = bound.block();
    return block != 0 && expiry(block) == timeMs ? block : 0;
  }
  // The snapshot in progress, if any, which is notified before a block changes or is removed.
  BlockWatcher* watcher = nullptr;
  // Enables size classes between the powers of two and the merging of free blocks. Images of version 2 support neither.
  bool isFine = false;
  int64_t count() const { return count_; }
  double memoryShare() const { return arena_.share(); }

 private:
  static constexpr int32_t kFetchedWordsMax = 16 * kLineWords;
  // Blocks up to this size do not shrink with their value.
  static constexpr int32_t kSmallWords = 64;
  static constexpr uint32_t kTableMin = 1 << 12;
  // The number of restored table words that are indexed in one step, which takes a few milliseconds.
  static constexpr int64_t kSortedWords = 2 << 14;

  static uint32_t mix(uint32_t hash, int32_t word) {
    return ((hash ^ static_cast<uint32_t>(word)) * 0x9e3779b1u) ^ (hash >> 15);
  }
  static int32_t wordsIn(int32_t sizes) { return classWords(sizes & 0xff); }
  static int32_t expiryWord(int32_t sizes) { return wordsIn(sizes) - kExpiryWords; }

  bool hasKey(int32_t block, const KvKey& key) const {
    const Text own = this->key(block);
    if (own.length != key.length) return false;
    const int32_t whole = key.length >> 2;
    if (memcmp(own.words, key.words, static_cast<size_t>(whole) * 4) != 0) return false;
    return (key.length & 3) == 0 || own.words[whole] == lastWord(key.words[whole], key.length);
  }

  uint32_t slotOf(int32_t hash) const { return (static_cast<uint32_t>(hash) << 1) & last_; }
  int64_t tableWords() const { return int64_t{last_} + 2; }
  uint32_t slotOf(int32_t hash, int32_t block) const;
  void setSlot(uint32_t slot, int32_t hash, int32_t block);
  void link(int32_t hash, int32_t block);
  bool rehash();
  int32_t allocate(int32_t keyLength, int32_t valueLength, int32_t extraWords);
  // Returns a block of a suitable size for the new value. The entry moves to a new block if the old one is too small
  // or, when `isFine` is set, would be less than half used.
  int32_t withRoom(int32_t block, int32_t hash, int32_t valueLength, int32_t extraWords) {
    const int32_t need = blockWords(key(block).length, valueLength) + extraWords;
    const int32_t size = wordsIn(at(block)[kSizesWord]);
    const bool fits = need <= size && (size <= kSmallWords || 2 * need >= size || !isFine);
    return fits ? block : relocate(block, hash, valueLength, extraWords);
  }
  int32_t relocate(int32_t block, int32_t hash, int32_t valueLength, int32_t extraWords);
  void keepWhole(int32_t block) { arena_.keep(block, wordsIn(at(block)[kSizesWord])); }
  KvOrder& indexFor(double timeMs) { return timeMs > 0 ? expiries : bound; }
  bool seekExpiry(int32_t block, double timeMs);

  ReservedWords table_;
  // The word index of the last slot. Slots are at even indexes.
  uint32_t last_ = 0;
  int32_t used_ = 0;
  int64_t count_ = 0;
  KvArena arena_;
  // The view of the table in a running snapshot. `frozenTable_` keeps that table alive after a rehash.
  std::unique_ptr<FrozenWords> frozen_;
  ReservedWords frozenTable_;
  // The image words loaded so far, and the table words whose blocks are indexed.
  int64_t filled_ = 0;
  int64_t sorted_ = 0;
};

}  // namespace synod
