// The status codes and the buffer with which the kv machine builds a reply. The reply formats are in
// src/machine/kv/protocol/single-key and src/machine/kv/protocol/layout.
#pragma once
#include <cstdint>

#include "kv_block.h"

namespace synod {

enum KvStatus : int32_t {
  kOk, kNotFound, kConflict, kNotANumber, kMalformed,
  kSkipped, kNoLease, kTooLarge, kOverflow, kIdReused, kReplyEvicted, kExpired
};

constexpr int32_t kReplyBytes = 16;
constexpr int32_t kPageHeaderBytes = 24;
constexpr int64_t kRangeBytesMax = 1 << 17;
constexpr int32_t kKeysOnly = 8;
constexpr int32_t kKeyBytesMax = 1024;

struct Reply {
  int32_t* words;
  int64_t capacity;
  // The reply's full length in bytes. It exceeds `capacity` if the reply did not fit in the buffer.
  int64_t length;
};

// Writes the head of a reply: the status, a zero word and the revision.
inline void writeHead(int32_t* words, KvStatus status, double revision) {
  words[0] = status;
  words[1] = 0;
  writeNumber(words + 2, revision);
}

}  // namespace synod
