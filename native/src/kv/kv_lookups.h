// Lists the keys that a command will look up, so that their cache misses can overlap with earlier commands. It runs
// before the command is validated and affects no result, so it only has to stay inside the command's bytes.
#pragma once
#include <cstdint>

#include "kv_once.h"
#include "kv_store.h"

namespace synod {

template <int32_t kHashesMax>
struct KvLookupList {
  int32_t count;
  int32_t hashes[kHashesMax];

  void add(int32_t hash) { hashes[count++] = hash; }

  // Adds the keys of an ATOMIC command's first items.
  void addItems(const int32_t* words, int32_t length) {
    constexpr int32_t kFirstItem = 4;
    constexpr int32_t kItemWords = 6;
    const int32_t end = length >> 2;
    for (int32_t at = kFirstItem; count < kHashesMax && at + kItemWords <= end;) {
      const Text key{words + at + kItemWords, words[at] >> 8};
      const int32_t valueLength = words[at + 1];
      if (key.length < 0 || key.length > kKeyBytesMax || valueLength < 0) return;
      at += kItemWords + wordsOf(key.length) + wordsOf(valueLength);
      if (at <= end) add(KvStore::hashOf(key));
    }
  }

  // These must be inlined, because GCC drops calls to functions that only prefetch.
  __attribute__((always_inline)) void prefetchSlots(const KvStore& store) const {
    for (int32_t i = 0; i < count; i++) store.prefetchSlot(hashes[i]);
  }
  __attribute__((always_inline)) void prefetchBlocks(const KvStore& store, int32_t bytes) const {
    for (int32_t i = 0; i < count; i++) store.prefetchBlock(hashes[i], bytes);
  }
};

using KvLookups = KvLookupList<7>;
// A query has no neighbors whose cache misses could overlap with its own, so it lists more keys.
using KvQueryLookups = KvLookupList<16>;

}  // namespace synod
