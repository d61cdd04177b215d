// Stores the replies to commands that may arrive twice, so that a duplicate gets the stored reply and is not applied
// again. Port of src/machine/kv/idempotency, which describes the stored records.
#pragma once
#include <cstdint>
#include <cstring>

#include "kv_records.h"
#include "kv_reply.h"

namespace synod {

class KvOnce {
 public:
  static constexpr int32_t kOnceOp = 10;
  static constexpr int32_t kIdempotentOp = 11;
  static constexpr int32_t kRunOp = 12;
  // The flag of an IDEMPOTENT command whose last check guards its id.
  static constexpr int32_t kGuarded = 1 << 8;
  static constexpr int32_t kHeaderBytes = 24;
  // The header size of IDEMPOTENT and RUN commands.
  static constexpr int32_t kLongHeaderBytes = 40;

  explicit KvOnce(KvRecords* records) : records_(*records) {}

  // True if a record keeps the routing hash that its command carries.
  bool keepsRoutes = false;

  // True for a valid ONCE command, which wraps another command with an idempotency key. The time for which the reply is
  // retained must be positive, and the wrapped command must not have an idempotency key of its own.
  static bool isOnce(const int32_t* words, int32_t length, int32_t version) {
    if (length <= kHeaderBytes || (words[0] & 0xff) != kOnceOp || words[1] <= 0) return false;
    const int32_t inner = words[kHeaderBytes / 4] & 0xff;
    return inner != kOnceOp && !(version >= 3 && inner == kIdempotentOp);
  }

  static bool isIdempotent(const int32_t* words, int32_t length) {
    if (length <= kLongHeaderBytes || (words[0] & 0xff) != kIdempotentOp) return false;
    const int32_t inner = words[kLongHeaderBytes / 4] & 0xff;
    const double keptMs = numberAt(words + 8);
    return keptMs > 0 && keptMs <= kDurationMax && inner != kOnceOp && inner != kIdempotentOp;
  }

  static bool isRun(const int32_t* words, int32_t length) {
    if (length < kLongHeaderBytes || (words[0] & 0xff) != kRunOp) return false;
    const double number = numberAt(words + 6);
    if (words[1] < 0 || words[1] > kRunCommandsMax || number < 1 || number > kDurationMax) return false;
    int32_t at = kLongHeaderBytes;
    for (int32_t i = 0; i < words[1]; i++) {
      const int32_t size = at + 4 <= length ? words[at / 4] : 0;
      if (size <= 0 || size > length) return false;
      at += 4 + 4 * wordsOf(size);
    }
    return at == length && numberAt(words + 8) <= kDurationMax;
  }

  // The hash of the key that stores the reply to this ONCE or IDEMPOTENT command.
  static int32_t hashOfId(const int32_t* words) {
    const int32_t key[] = {kReservedWord, reservedWord(kReservedId), words[2], words[3], words[4], words[5]};
    return KvStore::hashOf(Text{key, sizeof(key)});
  }

  // If a reply is stored for the idempotency key of this ONCE or IDEMPOTENT command, answers the command and returns
  // true. Returns false if the key is new, in which case the command must be applied.
  bool find(const int32_t* words, double logTimeMs, Reply* reply) {
    memcpy(key_ + 2, words + 2, 16);
    const bool isRouted = keepsRoutes && words[1] != 0;
    head_[0] = (words[0] & 0xff) != kIdempotentOp ? 0 : isRouted ? kRouted : kFingerprinted;
    head_[1] = words[1];
    if (head_[0] != 0) memcpy(head_ + headWordsOf(head_[0]) - 2, words + 6, 8);
    const int32_t block = records_.live(KvStore::keyOf(key_, sizeof(key_)), logTimeMs);
    if (block == 0) return false;
    const Text value = records_.store.value(block);
    const int32_t marked = records_.version >= 3 && value.length >= 4 ? headWordsOf(value.words[0]) : 0;
    const int32_t skipped = value.length >= 4 * marked ? marked : 0;
    if (skipped > 0 && head_[0] != 0 && memcmp(value.words + skipped - 2, words + 6, 8) != 0) return refuse(reply, kIdReused, 0);
    replay(value, skipped, reply);
    return true;
  }

  // Stores the reply to the command for which `find` just returned false. Returns false if memory is exhausted.
  bool keep(const Reply& reply, double expiryMs) {
    if (head_[0] != 0 && reply.words[0] == kMalformed) return true;
    return store(KvStore::keyOf(key_, sizeof(key_)), head_, headWordsOf(head_[0]), reply, expiryMs);
  }

  // A RUN command is a numbered batch of commands. If it repeats the last batch, is older than the last batch, is past
  // its deadline or lacks the batch it is chained to, this answers it and returns true. Otherwise it must be applied.
  bool findRun(const int32_t* words, double logTimeMs, Reply* reply) {
    memcpy(runKey_ + 2, words + 2, 16);
    const double number = numberAt(words + 6);
    const double deadlineMs = numberAt(words + 8);
    const bool isChained = records_.version >= 4 && (words[0] & kChained) != 0;
    const bool isEarly = isChained && numberIn(findRecord(words[0] >> 16, logTimeMs)) != number - 1;
    const int32_t block = findRecord(words[0] >> 8, logTimeMs);
    const double last = numberIn(block);
    if (number == last) {
      replay(records_.store.value(block), kNumberWords, reply);
      writeNumber(reply->words + 2, logTimeMs);
      return true;
    }
    if (number < last) return refuse(reply, kConflict, logTimeMs);
    if (deadlineMs <= logTimeMs) return refuse(reply, kExpired, logTimeMs);
    if (isEarly) return refuse(reply, kSkipped, logTimeMs);
    runExpiryMs_ = std::max(deadlineMs, block == 0 ? 0 : records_.store.expiry(block));
    return false;
  }

  // Stores the reply to the RUN command for which `findRun` just returned false. Returns false if memory is exhausted.
  bool keepRun(const int32_t* words, const Reply& reply) {
    return store(KvStore::keyOf(runKey_, sizeof(runKey_)), words + 6, kNumberWords, reply, runExpiryMs_);
  }

 private:
  static constexpr int64_t kReplyBytesMax = 1 << 16;
  static constexpr int32_t kRunCommandsMax = 256;
  static constexpr int32_t kChained = 1 << 24;
  static constexpr double kDurationMax = 4503599627370496.0;
  // Marks a stored reply that is preceded by a fingerprint of its command, which detects the reuse of an idempotency
  // key for a different command. No reply starts with this value, so the marker is unambiguous.
  static constexpr int32_t kFingerprinted = 0x80;
  // Likewise, with the routing hash before the fingerprint.
  static constexpr int32_t kRouted = 0x81;
  static constexpr int32_t kNumberWords = 2;

  static int32_t headWordsOf(int32_t first) { return first == kRouted ? 4 : first == kFingerprinted ? 3 : 0; }

  // Points `runKey_` at the slot in the low byte of `slot`, and returns the address of its record or 0.
  int32_t findRecord(int32_t slot, double logTimeMs) {
    runKey_[6] = slot & 0xff;
    return records_.live(KvStore::keyOf(runKey_, sizeof(runKey_)), logTimeMs);
  }

  // Returns the number in a run record, or 0 if `block` is none.
  double numberIn(int32_t block) const {
    const Text value = block == 0 ? Text{nullptr, 0} : records_.store.value(block);
    return value.length >= 4 * kNumberWords + kReplyBytes ? numberAt(value.words) : 0;
  }

  static bool refuse(Reply* reply, KvStatus status, double number) {
    writeHead(reply->words, status, number);
    reply->length = kReplyBytes;
    return true;
  }

  static void replay(const Text& value, int32_t skipped, Reply* reply) {
    const Text stored{value.words + skipped, value.length - 4 * skipped};
    reply->length = stored.length;
    if (reply->length <= reply->capacity) copyText(stored, reply->words);
  }

  bool store(const KvKey& key, const int32_t* head, int32_t headWords, const Reply& reply, double expiryMs) {
    const bool isEvicted = reply.length > kReplyBytesMax || reply.length > reply.capacity;
    const Text value{reply.words, isEvicted ? kReplyBytes : static_cast<int32_t>(reply.length)};
    records_.revision += 1;
    const int32_t block = records_.prepare(key, 4 * headWords + value.length, true);
    if (block == 0) return false;
    int32_t* to = std::copy_n(head, headWords, records_.store.valueAt(block));
    copyText(value, to);
    if (isEvicted && headWords > 0) {
      to[1] = to[0];
      to[0] = kReplyEvicted;
    }
    return records_.store.setExpiry(block, key.hash, expiryMs) != 0;
  }

  KvRecords& records_;
  // The reserved keys that store the replies to the current ONCE or IDEMPOTENT command and to the current RUN command.
  int32_t key_[6] = {kReservedWord, reservedWord(kReservedId)};
  int32_t runKey_[7] = {kReservedWord, reservedWord(kReservedRun)};
  // The header that is stored before the current command's reply, which ends with the command's fingerprint. The
  // first word is 0 for a ONCE command, which has no fingerprint and stores no header.
  int32_t head_[4] = {};
  double runExpiryMs_ = 0;
};

}  // namespace synod
