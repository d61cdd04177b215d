// Passes consecutive queries from a lane (the shared-memory queues between an application thread and a worker) to a
// native machine, in one call from JavaScript. This is the C++ port of `fillRun` in src/replica/requests/read-queue.
// Padding, failed queries and answers that do not fit are left to that TypeScript code.
//
//   | query | query | … ──▶ machine ──▶ | reply | reply | … in the lane's completion ring
#pragma once
#include <cstdint>
#include <cstring>

#include "kv/kv_machine.h"
#include "layout.generated.h"
#include "synod_machine.h"

namespace synod {

// The current byte offsets and the limits for reading queries and writing their replies. The field order matches
// QUERY_* in src/rings/layout.
struct QueryPlaces {
  int32_t query;
  int32_t queriesEnd;
  int32_t reply;
  // Answering stops once the reply offset reaches the soft limit `repliesEnough`. No reply may extend beyond the hard
  // limit `repliesEnd`.
  int32_t repliesEnough;
  int32_t repliesEnd;
  int32_t answerBytesMax;
};

struct QueryRun {
  const uint8_t* queries;
  uint8_t* replies;
  // The buffer into which the machine writes one answer.
  uint8_t* answer;
  QueryPlaces* places;

  // Answers consecutive queries, advances the read and write offsets in `places`, and returns the number of queries
  // answered.
  int32_t run(const synod_machine& calls, void* state, double logTimeMs) {
    int32_t offsets[kTogether];
    int32_t lengths[kTogether];
    for (int32_t answered = 0;;) {
      const int32_t count = gather(offsets, lengths);
      if (count == 0) return answered;
      if (&calls == kvMachine()) kvPrefetch(state, queries, offsets, lengths, count);
      for (int32_t i = 0; i < count; i++, answered++) {
        if (places->reply >= places->repliesEnough) return answered;
        if (!put(calls.query(state, queries + offsets[i], lengths[i], logTimeMs, answer, places->answerBytesMax))) return answered;
        places->query = aligned(offsets[i] + lengths[i]);
      }
    }
  }

 private:
  static constexpr int32_t kTogether = layout::BATCH_COMMANDS_MAX;

  static int32_t aligned(int32_t size) { return (size + layout::RECORD_ALIGNMENT - 1) & -layout::RECORD_ALIGNMENT; }

  int32_t gather(int32_t* offsets, int32_t* lengths) const {
    int32_t count = 0;
    for (int32_t at = places->query; at < places->queriesEnd && count < kTogether; count++) {
      const auto* record = reinterpret_cast<const int32_t*>(queries + at);
      const bool isPadding = static_cast<int32_t>(static_cast<uint32_t>(record[1]) >> layout::RECORD_TYPE_SHIFT) == layout::TYPE_PADDING;
      if (isPadding || record[0] < layout::COMMAND_HEADER_BYTES || record[0] > places->queriesEnd - at) break;
      offsets[count] = at + layout::COMMAND_HEADER_BYTES;
      lengths[count] = record[0] - layout::COMMAND_HEADER_BYTES;
      at += aligned(record[0]);
    }
    return count;
  }

  bool put(int64_t length) {
    if (length < 0 || length > places->answerBytesMax || layout::REPLY_HEADER_BYTES + length > places->repliesEnd - places->reply) return false;
    synod_replies reply{replies + places->reply + layout::REPLY_HEADER_BYTES, 0};
    memcpy(reply.next, answer, static_cast<size_t>(length));
    synod_end_reply(&reply, static_cast<int32_t>(length));
    places->reply += aligned(layout::REPLY_HEADER_BYTES + static_cast<int32_t>(length));
    return true;
  }
};

}  // namespace synod
