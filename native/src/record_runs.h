// Passes consecutive commands of a log entry to a native machine, in one call from JavaScript. This is the C++ port of
// the code in src/replica/apply/applier that collects commands into batches, and of `mixReply` in
// src/machine/command-batch, which hashes the replies.
//
//   | record | record | … ── live session, next number? ──▶ machine ──▶ replies, digest, runs by session
#pragma once
#include <cstdint>
#include <cstring>

#include "layout.generated.h"
#include "synod_machine.h"

namespace synod {

class RecordRuns {
 public:
  // A run is a sequence of consecutive commands from one session. Three 32-bit words describe it: the session's index,
  // the number of commands and the total size of their replies in words.
  static constexpr int32_t kRunWords = 3;

  // Registers the session table, which has `places` entries: each session's id in `ids`, and its last applied request
  // number in `last`. The buffer `runs` receives up to `runsMax` summaries of consecutive commands from one session.
  void bind(const int32_t* ids, double* last, int32_t places, int32_t* runs, int32_t runsMax) {
    ids_ = ids;
    last_ = last;
    places_ = places;
    runs_ = runs;
    runsMax_ = runsMax;
  }

  // Sets the prefix of commands that are addressed to another machine. `apply` stops at such a command and leaves it to
  // the caller. The caller keeps the bytes at `mark` alive.
  void leaveMarked(const uint8_t* mark, int32_t length) {
    mark_ = mark;
    markBytes_ = length;
  }

  int32_t count() const { return count_; }
  // Returns the byte offset of the first record that was not applied.
  int32_t next() const { return at_; }

  // Applies the command records of `memory` from byte `from` to byte `end`. It stops early at a record that the caller
  // must handle, or when the output buffers are nearly full. Returns 0, or a nonzero code if the machine failed.
  int32_t apply(const synod_machine& calls, void* state, const uint8_t* memory, int32_t from, int32_t end, double logTimeMs, synod_replies* replies,
                int32_t* digest) {
    const uint8_t* begin = replies->next;
    at_ = from;
    count_ = 0;
    for (;;) {
      const int32_t gathered = gather(memory, end);
      if (gathered == 0) return 0;
      const auto* first = reinterpret_cast<const int32_t*>(replies->next - layout::REPLY_HEADER_BYTES);
      const int32_t before = replies->count;
      const synod_commands commands{memory, offsets_, lengths_, sessions_, numbers_, gathered, logTimeMs};
      const int32_t result = calls.apply(state, &commands, replies);
      if (result != 0) return result;
      if (replies->count - before != gathered) return kUnanswered;
      *digest = take(first, gathered, *digest, memory + at_);
      if (replies->next - begin > layout::RUN_REPLY_BYTES || count_ + layout::BATCH_COMMANDS_MAX > runsMax_) return 0;
    }
  }

 private:
  static constexpr int32_t kLineBytes = 64;
  static constexpr int32_t kUnanswered = -1;
  static constexpr int32_t kIndexMask = (1 << layout::SESSION_INDEX_BITS) - 1;

  static int32_t aligned(int32_t size) { return (size + layout::RECORD_ALIGNMENT - 1) & -layout::RECORD_ALIGNMENT; }

  int32_t gather(const uint8_t* memory, int32_t end) {
    int32_t count = 0;
    while (at_ < end && count < layout::BATCH_COMMANDS_MAX) {
      const auto* record = reinterpret_cast<const int32_t*>(memory + at_);
      const int32_t size = record[0];
      const int32_t type = static_cast<int32_t>(static_cast<uint32_t>(record[1]) >> layout::RECORD_TYPE_SHIFT);
      const bool isPadding = type == layout::TYPE_PADDING;
      const int32_t least = isPadding ? layout::RECORD_HEADER_BYTES : layout::COMMAND_HEADER_BYTES;
      if ((!isPadding && type != layout::TYPE_COMMAND) || size < least || size > end - at_) break;
      if (!isPadding) {
        if (isMarked(memory + at_ + layout::COMMAND_HEADER_BYTES, size - layout::COMMAND_HEADER_BYTES) || !admit(record, count)) break;
        offsets_[count] = at_ + layout::COMMAND_HEADER_BYTES;
        lengths_[count] = size - layout::COMMAND_HEADER_BYTES;
        count += 1;
      }
      at_ += aligned(size);
    }
    return count;
  }

  bool isMarked(const uint8_t* payload, int32_t length) const {
    return markBytes_ > 0 && length >= markBytes_ && payload[0] == mark_[0] && memcmp(payload, mark_, static_cast<size_t>(markBytes_)) == 0;
  }

  // Accepts a command as number `i` of the batch, and records its request number as its session's latest. Returns false
  // if the session is not open, or if the request number is not the session's next one.
  bool admit(const int32_t* record, int32_t i) {
    const int32_t session = record[layout::COMMAND_SESSION_WORD];
    const int32_t place = session & kIndexMask;
    if (session <= 0 || place >= places_ || ids_[place] != session) return false;
    const double high = record[1] & layout::COMMAND_NUMBER_HIGH_MASK;
    const double number = high * 4294967296.0 + static_cast<uint32_t>(record[layout::COMMAND_NUMBER_LOW_WORD]);
    if (number != last_[place] + 1) return false;
    last_[place] = number;
    sessions_[i] = session;
    numbers_[i] = number;
    return true;
  }

  // Mixes the replies of the batch that was just applied into the running hash `digest`, counts them per session, and
  // returns the new hash. This needs little memory bandwidth, so the following records at `next` are prefetched
  // meanwhile. Those records were evicted from the CPU cache while the write-ahead log was written.
  int32_t take(const int32_t* reply, int32_t count, int32_t digest, const uint8_t* next) {
    uint32_t hash = static_cast<uint32_t>(digest);
    for (int32_t i = 0; i < count; i++) {
      __builtin_prefetch(next + 2 * i * kLineBytes);
      __builtin_prefetch(next + (2 * i + 1) * kLineBytes);
      const uint32_t number = static_cast<uint32_t>(static_cast<int64_t>(numbers_[i]));
      const uint32_t seed = number ^ static_cast<uint32_t>(sessions_[i]) ^ (static_cast<uint32_t>(reply[1]) << 24);
      const int32_t words = aligned(reply[0]) / 4;
      hash = mix(hash, reply + layout::REPLY_HEADER_BYTES / 4, reply[0] - layout::REPLY_HEADER_BYTES, seed);
      addToRun(sessions_[i] & kIndexMask, words);
      reply += words;
    }
    return static_cast<int32_t>(hash);
  }

  static uint32_t mix(uint32_t digest, const int32_t* words, int32_t length, uint32_t seed) {
    uint32_t hash = (digest ^ seed) * 0x9e3779b1u;
    const int32_t whole = length >> 2;
    for (int32_t i = 0; i < whole; i++) hash = ((hash ^ (hash >> 15)) + static_cast<uint32_t>(words[i])) * 0x85ebca6bu;
    const int32_t rest = 8 * (length & 3);
    if (rest > 0) hash = ((hash ^ (hash >> 15)) + (static_cast<uint32_t>(words[whole]) << (32 - rest))) * 0x85ebca6bu;
    return hash ^ (hash >> 13) ^ static_cast<uint32_t>(length);
  }

  void addToRun(int32_t place, int32_t words) {
    const bool isFirst = count_ == 0 || runs_[kRunWords * (count_ - 1)] != place;
    if (isFirst) count_ += 1;
    int32_t* run = runs_ + kRunWords * (count_ - 1);
    if (isFirst) {
      run[0] = place;
      run[1] = 0;
      run[2] = 0;
    }
    run[1] += 1;
    run[2] += words;
  }

  const uint8_t* mark_ = nullptr;
  int32_t markBytes_ = 0;
  const int32_t* ids_ = nullptr;
  double* last_ = nullptr;
  int32_t places_ = 0;
  int32_t* runs_ = nullptr;
  int32_t runsMax_ = 0;
  int32_t count_ = 0;
  int32_t at_ = 0;
  int32_t offsets_[layout::BATCH_COMMANDS_MAX];
  int32_t lengths_[layout::BATCH_COMMANDS_MAX];
  int32_t sessions_[layout::BATCH_COMMANDS_MAX];
  double numbers_[layout::BATCH_COMMANDS_MAX];
};

}  // namespace synod
