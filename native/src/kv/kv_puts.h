// Applies a PUTS command: several plain puts, each with its own revision. Port of src/machine/kv/puts, which describes
// the format.
#pragma once
#include <cstdint>
#include <cstring>
#include <vector>

#include "kv_records.h"
#include "kv_reply.h"

namespace synod {

class KvPuts {
 public:
  static constexpr int32_t kOp = 15;

  // The puts so far that were not the first of their command.
  double extraPuts = 0;

  explicit KvPuts(KvRecords* records) : records_(*records) {}

  static bool isPuts(const int32_t* words, int32_t length) {
    const int32_t count = length < 4 * kHeaderWords ? 0 : words[1];
    if (count < 1 || count > kPutsMax || 4 * (kHeaderWords + count) > length) return false;
    int64_t keyBytes = 0;
    int64_t valueBytes = 0;
    for (int32_t i = 0; i < count; i++) {
      const int32_t keyLength = keyLengthOf(words[kHeaderWords + i]);
      if (keyLength == 0 || keyLength > kKeyBytesMax) return false;
      keyBytes += keyLength;
      valueBytes += valueLengthOf(words[kHeaderWords + i]);
    }
    return keyBytes == words[2] && 4 * (kHeaderWords + count) + keyBytes + valueBytes == length;
  }

  // Applies a command for which `isPuts` holds. Returns false if memory is exhausted.
  bool apply(const int32_t* words, double logTimeMs, Reply* reply) {
    const int32_t count = words[1];
    const int32_t* sizes = words + kHeaderWords;
    const uint8_t* value = reinterpret_cast<const uint8_t*>(sizes + count) + words[2];
    const double base = records_.revision;
    KvKey keys[kPutsMax];
    alignKeys(words, keys);
    reply->length = kReplyBytes + 4 * count;
    for (int32_t i = -2 * kAhead; i < count; i++) {
      const int32_t soon = i + kAhead;
      if (soon + kAhead < count) records_.store.prefetchSlot(keys[soon + kAhead].hash);
      if (soon >= 0 && soon < count) records_.store.prefetchBlock(keys[soon].hash, valueLengthOf(sizes[soon]));
      if (i < 0) continue;
      if (!put(keys[i], value, valueLengthOf(sizes[i]), logTimeMs)) return false;
      value += valueLengthOf(sizes[i]);
      if (reply->length <= reply->capacity) reply->words[kReplyBytes / 4 + i] = static_cast<int32_t>(records_.revision - base);
    }
    writeHead(reply->words, kOk, base);
    extraPuts += count - 1;
    return true;
  }

 private:
  static constexpr int32_t kHeaderWords = 3;
  static constexpr int32_t kPutsMax = 256;
  static constexpr int32_t kKeyBits = 11;
  // An entry is prefetched this many puts ahead, and its slot in the hash table twice as many.
  static constexpr int32_t kAhead = 8;

  static int32_t keyLengthOf(int32_t sizes) { return sizes & ((1 << kKeyBits) - 1); }
  static int32_t valueLengthOf(int32_t sizes) { return static_cast<int32_t>(static_cast<uint32_t>(sizes) >> kKeyBits); }

  // Copies each key to a word boundary, because the store reads keys in whole words, and hashes it.
  void alignKeys(const int32_t* words, KvKey* keys) {
    const int32_t count = words[1];
    const int32_t* sizes = words + kHeaderWords;
    const auto needed = static_cast<size_t>(wordsOf(words[2]) + count);
    if (aligned_.size() < needed) aligned_.resize(needed);
    const auto* from = reinterpret_cast<const uint8_t*>(sizes + count);
    int32_t* to = aligned_.data();
    for (int32_t i = 0; i < count; i++) {
      keys[i].words = to;
      keys[i].length = keyLengthOf(sizes[i]);
      memcpy(to, from, static_cast<size_t>(keys[i].length));
      from += keys[i].length;
      to += wordsOf(keys[i].length);
    }
    for (int32_t i = 0; i < count; i++) keys[i].hash = KvStore::hashOf(keys[i]);
  }

  bool put(const KvKey& key, const uint8_t* value, int32_t length, double logTimeMs) {
    KvStore& store = records_.store;
    const int32_t found = records_.live(key, logTimeMs);
    const int32_t block = found == 0 ? store.insert(key, length) : store.resize(found, key.hash, length);
    if (block == 0) return false;
    records_.revision += 1;
    store.setRevision(block, records_.revision);
    int32_t* to = store.valueAt(block);
    if ((length & 3) != 0) to[length / 4] = 0;
    memcpy(to, value, static_cast<size_t>(length));
    if (store.expiry(block) != 0) store.setExpiry(block, key.hash, 0);
    records_.history.add(kChangePut, records_.revision, key, Text{to, length});
    return true;
  }

  KvRecords& records_;
  std::vector<int32_t> aligned_;
};

}  // namespace synod
