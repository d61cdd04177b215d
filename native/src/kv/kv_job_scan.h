// Finds the waiting jobs of a queue for the CLAIM operation, and parks the claimed or delayed ones. Parking hides a job
// by moving its wait/ key to a reserved key, which moves back when it expires. Port of src/machine/kv/job-scan.
#pragma once
#include <cinttypes>
#include <cstdio>
#include <cstring>

#include "kv_records.h"
#include "kv_reply.h"

namespace synod {

class KvJobScan {
 public:
  // Starts at the first job of the queue whose keys have this prefix.
  KvJobScan(KvRecords* records, const Text& prefix, double logTimeMs)
      : records_(*records), prefixLength_(prefix.length), keyLength_(prefix.length + kWaitBytes), logTimeMs_(logTimeMs) {
    copyText(prefix, parked_ + kParkedWords);
    memcpy(waitKey() + prefixLength_, "wait/", kWaitBytes);
  }

  // Advances to the next waiting job, skipping jobs that a taken/ key marks as claimed. Returns the address of the
  // entry for the job's wait/ key, or 0 if no job is left.
  int32_t next() {
    KvStore& store = records_.store;
    const auto start = static_cast<size_t>(prefixLength_ + kWaitBytes);
    store.seekKey(Text{parked_ + kParkedWords, keyLength_});
    for (int32_t block = store.keys.block(); block != 0; block = store.keys.block()) {
      const Text key = store.key(block);
      if (static_cast<size_t>(key.length) < start || memcmp(key.words, waitKey(), start) != 0) break;
      if (4 * kParkedWords + key.length <= kKeyBytesMax) {
        copyText(key, parked_ + kParkedWords);
        keyLength_ = key.length;
        if (find("taken/") == 0) return block;
      }
      store.keys.next();
    }
    return 0;
  }

  // Looks up the current job's key of this `kind`, such as "job/" or "later/". Returns the address of its entry, or 0
  // if that key is missing or has expired.
  int32_t find(const char* kind) {
    auto* bytes = reinterpret_cast<uint8_t*>(sibling_);
    const size_t kindLength = strlen(kind);
    const int32_t placeLength = keyLength_ - prefixLength_ - kWaitBytes;
    memcpy(bytes, waitKey(), static_cast<size_t>(prefixLength_));
    memcpy(bytes + prefixLength_, kind, kindLength);
    memcpy(bytes + prefixLength_ + kindLength, waitKey() + prefixLength_ + kWaitBytes, static_cast<size_t>(placeLength));
    const int32_t length = prefixLength_ + static_cast<int32_t>(kindLength) + placeLength;
    const int32_t block = records_.store.find(KvStore::keyOf(sibling_, length));
    return block != 0 && records_.isExpired(block, logTimeMs_) ? 0 : block;
  }

  // Copies the current job's wait/ entry to the reserved key that holds a delayed job until `expiry`. Returns the
  // address of the copy, or 0 if memory is exhausted.
  int32_t parkDelayed(int32_t waiting, double expiry) {
    return records_.write(parkedKey(kParkedDelayed), records_.store.value(waiting), expiry);
  }

  // Copies the current job's wait/ entry to the reserved key that holds a claimed job until `expiry`. The copy's
  // attempt counter, the decimal digits before the value's last byte, is incremented. Returns the address of the copy,
  // or 0 if memory is exhausted.
  int32_t parkTaken(int32_t waiting, double expiry) {
    KvStore& store = records_.store;
    const Text key = parkedKey(kParkedTaken);
    const Text value = store.value(waiting);
    const auto* bytes = reinterpret_cast<const uint8_t*>(value.words);
    const int32_t last = value.length - 1;
    int32_t first = last;
    int64_t attempt = 1;
    for (int64_t power = 1; first > 0 && last - first < kAttemptDigitsMax; first--, power *= 10) {
      const int32_t digit = bytes[first - 1] - '0';
      if (digit < 0 || digit > 9) break;
      attempt += digit * power;
    }
    if (first == last) return records_.write(key, value, expiry);
    char digits[24];
    const int count = snprintf(digits, sizeof(digits), "%" PRId64, attempt);
    const KvKey hashed = KvStore::keyOf(key.words, key.length);
    int32_t block = records_.prepare(hashed, first + count + 1, true);
    if (block == 0) return 0;
    auto* target = reinterpret_cast<uint8_t*>(store.valueAt(block));
    memcpy(target, bytes, static_cast<size_t>(first));
    memcpy(target + first, digits, static_cast<size_t>(count));
    target[first + count] = bytes[last];
    block = store.setExpiry(block, hashed.hash, expiry);
    if (block == 0) records_.isOutOfMemory = true;
    return block;
  }

 private:
  static constexpr int32_t kWaitBytes = 5;
  static constexpr int32_t kAttemptDigitsMax = 15;
  static constexpr int32_t kParkedTaken = 1;
  static constexpr int32_t kParkedDelayed = 2;

  uint8_t* waitKey() { return reinterpret_cast<uint8_t*>(parked_ + kParkedWords); }

  Text parkedKey(int32_t tag) {
    parked_[2] = tag;
    return {parked_, 4 * kParkedWords + keyLength_};
  }

  KvRecords& records_;
  // A buffer for the reserved key under which the current job is hidden if it is claimed or delayed. That key is a
  // fixed prefix followed by the job's wait/ key, so the buffer also records where the scan continues.
  int32_t parked_[kParkedWords + kKeyBytesMax / 4 + 2] = {kReservedWord, reservedWord(kReservedParked)};
  int32_t sibling_[kKeyBytesMax / 4 + 2] = {};
  const int32_t prefixLength_;
  int32_t keyLength_;
  const double logTimeMs_;
};

}  // namespace synod
