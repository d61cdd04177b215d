// Commands that may arrive twice: twin of src/machine/kv/idempotency. The reply to each is kept under its id for a while, among the keys, behind all texts.
#pragma once
#include <cstdint>
#include <cstring>

#include "kv_records.h"
#include "kv_reply.h"

namespace synod {

class KvOnce {
 public:
  // Before the command that is in it: operation and time to keep the reply, then the id.
  static constexpr int32_t kHeaderBytes = 24;

  explicit KvOnce(KvRecords* records) : records_(*records) {
    const uint8_t prefix[8] = {0xff, 's', 'y', 'n', 'o', 'd', 0, 0};
    memcpy(key_, prefix, sizeof(prefix));
  }

  // With a time to keep its reply, and another command in it that is none of its kind.
  static bool isOnce(const int32_t* words, int32_t length) {
    return length > kHeaderBytes && (words[0] & 0xff) == kOp && words[1] > 0 && (words[kHeaderBytes / 4] & 0xff) != kOp;
  }

  // Answers a command that was done already; false where it is new.
  bool find(const int32_t* words, double logTimeMs, Reply* reply) {
    memcpy(key_ + 2, words + 2, 16);
    const int32_t block = records_.live(KvStore::keyOf(key_, sizeof(key_)), logTimeMs);
    if (block == 0) return false;
    const Text value = records_.store.value(block);
    reply->length = value.length;
    if (reply->length <= reply->capacity) memcpy(reply->words, value.words, static_cast<size_t>(wordsOf(value.length)) * 4);
    return true;
  }

  // Keeps the reply to the command that was not found; of a long one status and revision. False where there is no memory left.
  bool keep(const Reply& reply, double expiryMs) {
    const KvKey key = KvStore::keyOf(key_, sizeof(key_));
    const Text value{reply.words, reply.length > kReplyBytesMax ? 16 : static_cast<int32_t>(reply.length)};
    // The command itself may have put something there.
    const int32_t found = records_.store.find(key);
    const int32_t block =
        found == 0 ? records_.store.insert(key, value.length) : records_.store.resize(found, key.hash, value.length);
    if (block == 0) return false;
    // An image tells by the revision what stood there at its moment.
    records_.revision += 1;
    records_.store.setRevision(block, records_.revision);
    if (value.length > 0) copyText(value, records_.store.valueAt(block));
    return records_.store.setExpiry(block, key.hash, expiryMs) != 0;
  }

 private:
  static constexpr int32_t kOp = 10;
  static constexpr int64_t kReplyBytesMax = 1 << 16;

  KvRecords& records_;
  int32_t key_[6] = {};
};

}  // namespace synod
