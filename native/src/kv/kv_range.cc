#include "kv_range.h"

#include <limits>

namespace synod {
namespace {

constexpr int32_t kReverse = 1;
constexpr int32_t kCount = 2;
constexpr int32_t kAfter = 4;
constexpr int32_t kQueryBytes = 16;
constexpr int32_t kEntryWords = 4;

// A bound of a key range may be one byte longer than the longest key, so that an exclusive upper bound can lie just
// after a key of the maximum length.
bool isKeyLength(int32_t length) { return length >= 0 && length <= kKeyBytesMax + 1; }

// True if a CHANGES query holds as many well-formed ranges as it declares.
bool hasRanges(const int32_t* words, int32_t length) {
  if (length < kQueryBytes + 4) return false;
  const int32_t end = length >> 2;
  int32_t at = 5;
  for (int32_t left = words[4]; left > 0; left--) {
    if (at + 2 > end || !isKeyLength(words[at]) || !isKeyLength(words[at + 1])) return false;
    at += 2 + wordsOf(words[at]) + wordsOf(words[at + 1]);
  }
  return at == end;
}

}  // namespace

void KvRange::query(const int32_t* words, int32_t length, double logTimeMs, Reply* reply) {
  logTimeMs_ = logTimeMs;
  const int32_t op = words[0] & 0xff;
  if ((length >= kQueryBytes && op == kHistoryOp) || (op == kChangesOp && hasRanges(words, length))) {
    changes(words, reply);
  } else if (op == kInfoOp) {
    head(reply, records_.version, false, kPageHeaderBytes);
    writeNumber(reply->words + 4, logTimeMs);
  } else if (length >= kQueryBytes && op == kRangeOp && parse(words, length)) {
    if ((flags_ & kCount) != 0) head(reply, count(), false, kPageHeaderBytes);
    else entries(words[1] > 0 ? words[1] : std::numeric_limits<int32_t>::max(), reply);
  } else {
    writeHead(reply->words, kMalformed, 0);
    reply->length = kReplyBytes;
  }
}

void KvRange::changes(const int32_t* words, Reply* reply) {
  const double after = numberAt(words + 2);
  head(reply, 0, false, kPageHeaderBytes);
  const bool isFiltered = (words[0] & 0xff) == kChangesOp;
  const KvHistory& history = records_.history.sourceOf(isFiltered ? words[0] >> 8 : 0, after, records_.revision);
  if (!history.reaches(after, words[1])) reply->words[0] = kNotFound;
  else if (isFiltered) history.readFiltered(words, reply);
  else history.read(after, words[1], reply);
  writeNumber(reply->words + 2, records_.revision);
}

bool KvRange::parse(const int32_t* words, int32_t length) {
  flags_ = (words[0] >> 8) & 0xff;
  from_ = {words + kQueryBytes / 4, words[2]};
  if (!isKeyLength(words[2]) || !isKeyLength(words[3])) return false;
  to_ = {from_.words + wordsOf(from_.length), words[3]};
  return 4 * (to_.words - words) + to_.length <= length;
}

// Moves the cursor to the first key of the range or, for a reverse scan, just past the range's last key.
void KvRange::begin() {
  KvStore& store = records_.store;
  if ((flags_ & kReverse) != 0) {
    if (to_.length == 0) store.keys.last();
    else store.seekKey(to_);
    return;
  }
  if (store.seekKey(from_) && (flags_ & kAfter) != 0) store.keys.next();
}

// Returns the address of the next unexpired entry in the scan's direction, or 0 at the end of the range.
int32_t KvRange::next() {
  KvStore& store = records_.store;
  const bool isReverse = (flags_ & kReverse) != 0;
  for (;;) {
    const int32_t block = isReverse ? store.keys.previous() : store.keys.block();
    if (block == 0 || !isInside(block, isReverse)) return 0;
    if (!isReverse) store.keys.next();
    if (!records_.isExpired(block, logTimeMs_)) return block;
  }
}

bool KvRange::isInside(int32_t block, bool isReverse) const {
  const Text key = records_.store.key(block);
  if (!isReverse) return to_.length == 0 || compare(to_, key) > 0;
  const int32_t order = compare(from_, key);
  return order < 0 || (order == 0 && (flags_ & kAfter) == 0);
}

// Counts the keys in the range by subtracting the index positions of its two ends. If the store holds expired keys that
// have not been removed yet, it counts key by key instead, in order to skip them.
int32_t KvRange::count() {
  KvStore& store = records_.store;
  flags_ &= ~kReverse;
  if (records_.dueMs() <= logTimeMs_) {
    int32_t count = 0;
    for (begin(); next() != 0;) count += 1;
    return count;
  }
  begin();
  const int64_t first = store.keys.rank();
  if (to_.length == 0) store.keys.last();
  else store.seekKey(to_);
  const int64_t last = store.keys.rank();
  return last > first ? static_cast<int32_t>(last - first) : 0;
}

void KvRange::entries(int32_t limit, Reply* reply) {
  const KvStore& store = records_.store;
  const int64_t room = reply->capacity < kRangeBytesMax ? reply->capacity : kRangeBytesMax;
  int64_t length = kPageHeaderBytes;
  int32_t count = 0;
  begin();
  int32_t block = next();
  for (; block != 0 && count < limit; block = next()) {
    const int64_t size = 4 * int64_t{kEntryWords + wordsOf(store.key(block).length) + wordsOf(valueOf(block).length)};
    if (length + size > room && count > 0) break;
    if (length + size <= reply->capacity) write(block, reply->words + length / 4);
    length += size;
    count += 1;
  }
  head(reply, count, block != 0, length);
}

void KvRange::write(int32_t block, int32_t* to) const {
  const Text key = records_.store.key(block);
  const Text value = valueOf(block);
  to[0] = key.length;
  to[1] = value.length;
  writeNumber(to + 2, records_.store.revision(block));
  copyText(key, to + kEntryWords);
  if (value.length > 0) copyText(value, to + kEntryWords + wordsOf(key.length));
}

void KvRange::head(Reply* reply, int32_t count, bool hasMore, int64_t length) const {
  writeHead(reply->words, kOk, records_.revision);
  reply->words[1] = count;
  reply->words[4] = hasMore ? 1 : 0;
  reply->words[5] = 0;
  reply->length = length;
}

}  // namespace synod
