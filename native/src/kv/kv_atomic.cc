#include "kv_atomic.h"

#include <cinttypes>
#include <cmath>
#include <cstdio>
#include <limits>

#include "kv_job_scan.h"

namespace synod {
namespace {

enum ItemKind : int32_t {
  kPut = 1,
  kGet = 2,
  kDelete = 3,
  kIncrement = 5,
  kTouch = 6,
  kClear = 7,
  kTake = 8,
  kRevision = 16,
  kPresent = 17,
  kEquals = 18,
  kEmpty = 19,
  kExpiry = 20,
  kExpiresWithin = 21,
  kUniform = 22,
  kAppend = 32,
  kFirst = 33,
  kLast = 34,
  kClaim = 35,
  kInspect = 36,
  kSplice = 37,
  kAdd = 38,
  kCopy = 39,
  kMove = 40,
  kClock = 41,
  kStamp = 42
};

constexpr int32_t kGuard = 0x40;
constexpr int32_t kNot = 0x80;
// An unassigned operation code in ATOMIC commands. Version 2 of the kv machine accepts it and produces no result for
// it.
constexpr int32_t kUnusedKind = 4;
constexpr int32_t kSequenceBytes = 14;
constexpr int32_t kClaimBytesMax = 60000;
constexpr int32_t kSpliceBytesMax = (1 << 20) - 4096;
constexpr int32_t kHeaderBytes = 16;
constexpr int32_t kItemWords = 6;
constexpr int32_t kResultBytes = 16;
constexpr double kTtlKept = -1;
constexpr double kTtlMax = 4503599627370496.0;
constexpr double kUsPerMs = 1000;
constexpr int32_t kDigitsMax = 16;

bool isCount(int64_t value, int64_t most) { return value >= 0 && value <= most; }

int32_t keyLengthAt(const int32_t* item) { return static_cast<int32_t>(static_cast<uint32_t>(item[0]) >> 8); }

uint8_t byteAt(const Text& text, int32_t index) { return reinterpret_cast<const uint8_t*>(text.words)[index]; }

// Parses an optional minus sign and 1 to 16 digits. Returns NaN for any other text or an unsafe integer.
double readDecimal(const Text& text) {
  const double none = std::numeric_limits<double>::quiet_NaN();
  const bool isNegative = text.length > 0 && byteAt(text, 0) == '-';
  const int32_t first = isNegative ? 1 : 0;
  if (text.length <= first || text.length > first + kDigitsMax) return none;
  double number = 0;
  for (int32_t i = first; i < text.length; i++) {
    const int32_t digit = byteAt(text, i) - '0';
    if (digit < 0 || digit > 9) return none;
    number = 10 * number + digit;
  }
  if (!isSafeInteger(number)) return none;
  return isNegative ? 0 - number : number;
}

// Parses a signed 64-bit integer in canonical decimal form. Returns false for any other text.
bool readInt64(const Text& text, int64_t* number) {
  const int32_t first = text.length > 0 && byteAt(text, 0) == '-' ? 1 : 0;
  if (text.length <= first || text.length > first + 19 || (text.length > 1 && byteAt(text, first) == '0')) return false;
  uint64_t size = 0;
  for (int32_t i = first; i < text.length; i++) {
    const int32_t digit = byteAt(text, i) - '0';
    if (digit < 0 || digit > 9) return false;
    size = 10 * size + static_cast<uint64_t>(digit);
  }
  *number = static_cast<int64_t>(first == 1 ? 0 - size : size);
  return size <= uint64_t{INT64_MAX} + static_cast<uint64_t>(first);
}

// Writes a revision as kSequenceBytes hexadecimal digits, `offset` bytes after the start of `words`.
void writeHex(double revision, int32_t* words, int32_t offset) {
  uint8_t* to = reinterpret_cast<uint8_t*>(words) + offset;
  auto rest = static_cast<int64_t>(revision);
  for (int32_t i = kSequenceBytes - 1; i >= 0; i--, rest >>= 4) to[i] = static_cast<uint8_t>("0123456789abcdef"[rest & 15]);
}

// The decimal text of a safe integer.
struct Decimal {
  explicit Decimal(double number) {
    auto* bytes = reinterpret_cast<uint8_t*>(words);
    int64_t rest = std::llabs(static_cast<int64_t>(number));
    length = number < 0 ? 2 : 1;
    for (int64_t power = 10; power <= rest; power *= 10) length += 1;
    for (int32_t i = length - 1; i >= (number < 0 ? 1 : 0); i--, rest /= 10) bytes[i] = static_cast<uint8_t>('0' + rest % 10);
    if (number < 0) bytes[0] = '-';
  }
  Text text() const { return {words, length}; }

  int32_t words[5] = {};
  int32_t length;
};

}  // namespace

bool KvItems::open(const int32_t* words, int32_t length, bool hasVersion3, bool isQuery) {
  hasVersion3_ = hasVersion3;
  if (length < kHeaderBytes) return false;
  checks = words[1];
  operations = words[2];
  others = words[3];
  start_ = words + kHeaderBytes / 4;
  end_ = words + (length >> 2);
  if ((length & 3) != 0 || !isCount(checks, length) || !isCount(operations, length) || !isCount(others, length)) return false;
  rewind();
  for (int32_t i = 0; i < checks + operations + others; i++) {
    if (!checkNext() || (isCheck() && !isGuard) != (i < checks)) return false;
    if (isQuery && !isCheck() && kind != kGet && kind != kInspect && kind != kFirst && kind != kLast) return false;
  }
  return next_ == end_;
}

void KvItems::openUnchecked(const int32_t* words) {
  operations = words[2];
  next_ = words + kHeaderBytes / 4;
}

void KvItems::next() {
  const int32_t* at = next_;
  kind = at[0] & (kGuard - 1);
  isGuard = (at[0] & kGuard) != 0;
  isNegated = (at[0] & kNot) != 0;
  key = {at + kItemWords, keyLengthAt(at)};
  operand = numberAt(at + 2);
  ttl = numberAt(at + 4);
  value = {key.words + wordsOf(key.length), at[1]};
  next_ = value.words + wordsOf(value.length);
}

// Advances to the next item, and returns false if it is malformed.
bool KvItems::checkNext() {
  const int64_t room = end_ - next_ - kItemWords;
  if (room < 0 || keyLengthAt(next_) > kKeyBytesMax || next_[1] < 0 || wordsOf(keyLengthAt(next_)) + wordsOf(next_[1]) > room) return false;
  next();
  return isKnown() && (key.length > 0 || hasRange() || kind == kClock);
}

bool KvItems::hasRange() const { return kind == kClear || kind == kEmpty || kind == kFirst || kind == kLast; }

bool KvItems::isCheck() const { return kind >= kRevision && kind <= kUniform; }

bool KvItems::isKnown() const {
  const bool hasFlags = isGuard || isNegated;
  if (!isSafeInteger(operand) || !isSafeInteger(ttl) || ttl > kTtlMax) return false;
  if (kind == kTake && (operand < 0 || ttl <= 0)) return false;
  const bool isOld = (kind >= kPut && kind <= kTake) || (kind >= kRevision && kind <= kEquals);
  if (!hasVersion3_) return isOld && !hasFlags && ttl >= kTtlKept;
  if (isCheck()) return true;
  if (hasFlags || kind == kUnusedKind) return false;
  if (kind == kAppend) return key.length + kSequenceBytes <= kKeyBytesMax;
  if (kind == kStamp) return operand >= 0 && operand <= value.length - kSequenceBytes && ttl == 0;
  if (kind == kClaim) return ttl > 0;
  if (kind == kSplice) return operand >= -1;
  if (kind == kClock) return operand >= 0 && operand <= kTtlMax;
  if (kind == kCopy || kind == kMove) return value.length > 0 && value.length <= kKeyBytesMax;
  return isOld || (kind >= kAppend && kind <= kClock);
}

bool KvAtomic::apply(const int32_t* words, int32_t length, double logTimeMs, Reply* reply, bool isQuery) {
  reply_ = reply;
  logTimeMs_ = logTimeMs;
  hasChanged_ = false;
  isQuery_ = isQuery;
  reply->length = kReplyBytes;
  if (!items_.open(words, length, isQuery || records_.version >= 3, isQuery)) {
    writeHead(reply->words, kMalformed, 0);
    return true;
  }
  const int32_t failed = check();
  const int32_t skipped = failed > 0 ? items_.operations : 0;
  const int32_t count = failed > 0 ? items_.others : items_.operations;
  if (!areNumbers(skipped, count)) {
    reply->length = kReplyBytes;
    writeHead(reply->words, kNotANumber, records_.revision);
    return true;
  }
  items_.rewind();
  items_.skip(items_.checks + skipped);
  double skipTo = 0;
  for (int32_t i = 0; i < count && !records_.isOutOfMemory; i++) {
    items_.next();
    if (i < skipTo) {
      answer(kSkipped, 0, false);
    } else if (!items_.isGuard) {
      operate();
    } else if (holds() != items_.isNegated) {
      answer(kOk, 0, false);
    } else {
      answer(kConflict, 0, false);
      skipTo = i + 1 + items_.ttl;
    }
  }
  writeHead(reply->words, failed > 0 ? kConflict : kOk, records_.revision);
  reply->words[1] = failed;
  return !records_.isOutOfMemory;
}

bool KvAtomic::applyWrites(const int32_t* words, double logTimeMs) {
  logTimeMs_ = logTimeMs;
  hasChanged_ = false;
  isQuery_ = false;
  items_.openUnchecked(words);
  for (int32_t i = 0; i < items_.operations && !records_.isOutOfMemory; i++) {
    items_.next();
    const int32_t block = find();
    if (items_.kind == kPut) put(block, items_.value, items_.ttl);
    else if (block != 0) remove(block, hash_);
  }
  return !records_.isOutOfMemory;
}

// Returns the address of the entry for the current item's key, or 0 if the key is missing or has expired. A command
// also removes an expired key, whereas a query does not.
int32_t KvAtomic::find() {
  const KvKey key = KvStore::keyOf(items_.key.words, items_.key.length);
  hash_ = key.hash;
  if (!isQuery_) return records_.live(key, logTimeMs_);
  const int32_t block = records_.store.find(key);
  return block != 0 && records_.isExpired(block, logTimeMs_) ? 0 : block;
}

// Evaluates the transaction's preconditions (checks). Writes the indexes of those that fail to the reply, and returns
// how many failed.
int32_t KvAtomic::check() {
  int32_t failed = 0;
  items_.rewind();
  for (int32_t i = 0; i < items_.checks; i++) {
    items_.next();
    hasLastCheckFailed = holds() == items_.isNegated;
    if (!hasLastCheckFailed) continue;
    failed += 1;
    if (reply_->length + 4 <= reply_->capacity) reply_->words[reply_->length / 4] = i;
    reply_->length += 4;
  }
  return failed;
}

// Returns true if the condition of the current check holds. The caller applies the check's negation flag.
bool KvAtomic::holds() {
  if (items_.kind == kEmpty) return first() == 0;
  if (items_.kind == kUniform) return isUniform();
  const int32_t block = find();
  if (items_.kind == kRevision) return (block == 0 ? 0 : records_.store.revision(block)) == items_.operand;
  if (items_.kind == kExpiry) return (block == 0 ? 0 : records_.store.expiry(block)) == items_.operand;
  if (block == 0 || items_.kind == kPresent) return block != 0;
  if (items_.kind == kExpiresWithin) return records_.deadline(block) - logTimeMs_ < items_.operand;
  return areEqual(records_.store.value(block), items_.value);
}

bool KvAtomic::isUniform() {
  KvStore& store = records_.store;
  store.seekKey(items_.key);
  for (int32_t block = store.keys.block(); block != 0; block = store.keys.block()) {
    const Text key = store.key(block);
    if (key.length < items_.key.length || !areEqual(Text{key.words, items_.key.length}, items_.key)) break;
    if (!areEqual(store.value(block), items_.value) && !records_.isExpired(block, logTimeMs_)) return false;
    store.keys.next();
  }
  return true;
}

// Returns the address of the first unexpired entry in the current item's key range, or 0 if there is none.
int32_t KvAtomic::first() {
  KvStore& store = records_.store;
  store.seekKey(items_.key);
  for (int32_t block = store.keys.block(); block != 0; block = store.keys.block()) {
    if (items_.value.length > 0 && compare(items_.value, store.key(block)) <= 0) break;
    if (!records_.isExpired(block, logTimeMs_)) return block;
    store.keys.next();
  }
  return 0;
}

// Returns the address of the last unexpired entry in the current item's key range, or 0 if there is none.
int32_t KvAtomic::last() {
  KvStore& store = records_.store;
  if (items_.value.length == 0) store.keys.last();
  else store.seekKey(items_.value);
  for (int32_t block = store.keys.previous(); block != 0; block = store.keys.previous()) {
    if (compare(items_.key, store.key(block)) > 0) break;
    if (!records_.isExpired(block, logTimeMs_)) return block;
  }
  return 0;
}

// Validates the transaction's chosen branch before anything is written. Returns true if the key of every INCREMENT and
// TAKE operation is missing or holds a number, and every increment gives a safe integer.
bool KvAtomic::areNumbers(int32_t skipped, int32_t count) {
  items_.rewind();
  items_.skip(items_.checks + skipped);
  for (int32_t i = 0; i < count; i++) {
    items_.next();
    if (items_.hasRange() || items_.kind == kClock) continue;
    const int32_t block = find();
    if (items_.kind == kIncrement && !isSafeInteger(numberIn(block) + items_.operand)) return false;
    if (items_.kind == kTake && !isSafeInteger(numberIn(block))) return false;
  }
  return true;
}

double KvAtomic::numberIn(int32_t block) const { return block == 0 ? 0 : readDecimal(records_.store.value(block)); }

void KvAtomic::operate() {
  const int32_t kind = items_.kind;
  if (kind == kClock) {
    records_.calendarOffset = items_.operand - logTimeMs_;
    return answer(kOk, 0, false);
  }
  if (kind == kClear) return clear();
  if (kind == kFirst) return entry(first(), 0);
  if (kind == kLast) return entry(last(), 0);
  if (kind == kCopy || kind == kMove) return copy();
  if (!mayBind(items_.ttl, items_.key)) return answer(kNoLease, 0, false);
  if (kind == kClaim) return claim();
  if (kind == kAppend) return append();
  operateOn(find());
}

// Returns whether `key` may be written with this `ttl`, which can name a lease instead of a duration. A key cannot be
// attached to a lease that is missing or expired, and a lease's own key cannot be attached to any lease.
bool KvAtomic::mayBind(double ttl, const Text& key) const {
  if (ttl >= kTtlKept || ttl < -kLeaseIdMax) return true;
  const int32_t lease = records_.findLease(-ttl);
  return lease != 0 && !records_.isExpired(lease, logTimeMs_) && !isLeaseKey(key);
}

// Converts a TTL to the expiry that is stored with the key. The special TTL kTtlKept means "keep the current expiry",
// and returns `kept`.
double KvAtomic::expiry(double ttl, double kept) const {
  if (ttl == kTtlKept) return kept;
  return ttl > 0 ? logTimeMs_ + ttl : ttl;
}

void KvAtomic::append() {
  int32_t words[kKeyBytesMax / 4] = {};
  const Text key{words, items_.key.length + kSequenceBytes};
  const double revision = change();
  copyText(items_.key, words);
  writeHex(revision, words, items_.key.length);
  const int32_t block = records_.write(key, items_.value, expiry(items_.ttl));
  if (block == 0) return;
  records_.remember(block);
  write(kOk, revision, key);
}

void KvAtomic::stamp() {
  const double revision = change();
  const int32_t block = records_.write(items_.key, items_.value, 0);
  if (block == 0) return;
  writeHex(revision, records_.store.valueAt(block), static_cast<int32_t>(items_.operand));
  records_.remember(block);
  answer(kOk, block, false);
}

void KvAtomic::claim() {
  KvStore& store = records_.store;
  KvJobScan jobs(&records_, items_.key, logTimeMs_);
  for (int32_t steps = 0, claimed = 0; claimed < items_.operand && steps < KvRecords::kExpiriesMax; steps++) {
    if (records_.isOutOfMemory) return;
    const int32_t waiting = jobs.next();
    if (waiting == 0) return answer(kNotFound, 0, false);
    if (parkIfDelayed(&jobs, waiting)) continue;
    const int32_t payload = jobs.find("job/");
    const int32_t size = store.key(waiting).length + store.value(waiting).length + (payload == 0 ? 0 : store.value(payload).length);
    if (claimed > 0 && reply_->length + size > kClaimBytesMax) break;
    change();
    const int32_t taken = jobs.parkTaken(waiting, expiry(items_.ttl));
    if (taken == 0) return;
    records_.remember(taken);
    entry(taken, kParkedWords);
    answer(payload == 0 ? kNotFound : kOk, payload, true);
    remove(waiting, KvStore::hashOf(store.key(waiting)));
    claimed += 1;
  }
  answer(kOk, 0, false);
}

// A queued job is delayed while it has a later/ key. If the current job has one, this hides the job until that key's
// expiry, so that later CLAIM operations need not scan past it, and returns true.
bool KvAtomic::parkIfDelayed(KvJobScan* jobs, int32_t waiting) {
  KvStore& store = records_.store;
  const int32_t later = jobs->find("later/");
  if (later == 0) return false;
  change();
  const int32_t parked = jobs->parkDelayed(waiting, store.expiry(later));
  if (parked == 0) return true;
  records_.remember(parked);
  remove(waiting, KvStore::hashOf(store.key(waiting)));
  // The job's later/ key is looked up again, because removing a key can also remove other keys.
  const int32_t left = jobs->find("later/");
  if (left != 0) remove(left, KvStore::hashOf(store.key(left)));
  return true;
}

// Writes a result of the form KEY_LENGTH | key | value for the entry at `block`, omitting the first `skipped` 32-bit
// words of the key.
void KvAtomic::entry(int32_t block, int32_t skipped) {
  const KvStore& store = records_.store;
  if (block == 0) return answer(kNotFound, 0, false);
  // The key and value are adjacent in memory, so they are copied to the reply in one piece. The copy starts one word
  // early to make space for the key's length, which is filled in afterwards.
  const int32_t* from = store.key(block).words + skipped - 1;
  const Text value = store.value(block);
  const int64_t word = (reply_->length + kResultBytes) / 4;
  write(kOk, store.revision(block), Text{from, 4 * static_cast<int32_t>(value.words - from) + value.length});
  if (reply_->length <= reply_->capacity) reply_->words[word] = store.key(block).length - 4 * skipped;
}

void KvAtomic::copy() {
  KvStore& store = records_.store;
  const int32_t source = find();
  if (source == 0) return answer(kNotFound, 0, false);
  const double expires = expiry(items_.ttl, store.expiry(source));
  if (!mayBind(expires, items_.value)) return answer(kNoLease, 0, false);
  if (areEqual(items_.key, items_.value)) return answer(kOk, source, false);
  change();
  const int32_t block = records_.write(items_.value, store.value(source), expires);
  if (block == 0) return;
  records_.remember(block);
  answer(kOk, block, false);
  if (items_.kind == kMove) remove(source, hash_);
}

void KvAtomic::inspect(int32_t block) {
  if (block == 0) return answer(kNotFound, 0, false);
  const double deadline = records_.deadline(block);
  int32_t words[5];
  writeNumber(words, records_.store.expiry(block));
  writeNumber(words + 2, deadline == kNever ? -1 : deadline - logTimeMs_);
  words[4] = records_.store.value(block).length;
  write(kOk, records_.store.revision(block), Text{words, sizeof(words)});
}

void KvAtomic::splice(int32_t found) {
  KvStore& store = records_.store;
  const int64_t before = found == 0 ? 0 : store.value(found).length;
  const int64_t offset = items_.operand < 0 ? before : static_cast<int64_t>(items_.operand);
  const int64_t wanted = std::max(before, offset + items_.value.length);
  if (wanted > kSpliceBytesMax || static_cast<double>(wanted) > items_.ttl) return answer(kTooLarge, found, false);
  const auto length = static_cast<int32_t>(wanted);
  const double revision = change();
  const int32_t block = records_.prepare(KvKey{items_.key, hash_}, length);
  if (block == 0) return;
  auto* bytes = reinterpret_cast<uint8_t*>(store.valueAt(block));
  if (offset > before) memset(bytes + before, 0, static_cast<size_t>(offset - before));
  memcpy(bytes + offset, items_.value.words, static_cast<size_t>(items_.value.length));
  records_.remember(block);
  write(kOk, revision, Text{&length, sizeof(length)});
}

void KvAtomic::add(int32_t block) {
  int64_t sum = 0;
  int64_t amount = 0;
  const bool isNumber = block == 0 || readInt64(records_.store.value(block), &sum);
  if (!isNumber || !readInt64(items_.value, &amount)) return answer(kNotANumber, block, false);
  if (__builtin_add_overflow(sum, amount, &sum)) return answer(kOverflow, block, false);
  int32_t words[6] = {};
  const int length = snprintf(reinterpret_cast<char*>(words), sizeof(words), "%" PRId64, sum);
  answer(kOk, put(block, Text{words, length}, block == 0 ? items_.ttl : kTtlKept), true);
}

void KvAtomic::operateOn(int32_t block) {
  switch (items_.kind) {
    case kInspect:
      inspect(block);
      break;
    case kStamp:
      stamp();
      break;
    case kSplice:
      splice(block);
      break;
    case kAdd:
      add(block);
      break;
    case kPut:
      answer(kOk, put(block, items_.value, items_.ttl), false);
      break;
    case kGet:
      answer(block == 0 ? kNotFound : kOk, block, true);
      break;
    case kDelete:
      answer(block == 0 ? kNotFound : kOk, block, false);
      if (block != 0) remove(block, hash_);
      break;
    case kIncrement:
      increment(block);
      break;
    case kTouch:
      touch(block);
      break;
    case kTake:
      take(block);
      break;
    default:
      break;
  }
}

// Returns the revision that all changes of this command share. The first call for a command increments the store's
// revision.
double KvAtomic::change() {
  if (!hasChanged_) records_.revision += 1;
  hasChanged_ = true;
  return records_.revision;
}

int32_t KvAtomic::put(int32_t found, const Text& value, double ttl) {
  KvStore& store = records_.store;
  const KvKey key{items_.key, hash_};
  int32_t block = found == 0 ? store.insert(key, value.length, expiry(ttl) != 0) : store.resize(found, hash_, value.length);
  if (block != 0) {
    store.setRevision(block, change());
    memcpy(store.valueAt(block), value.words, static_cast<size_t>(wordsOf(value.length)) * 4);
    if (ttl != kTtlKept) block = store.setExpiry(block, hash_, expiry(ttl));
  }
  if (block == 0) records_.isOutOfMemory = true;
  else records_.remember(block);
  return block;
}

void KvAtomic::remove(int32_t block, int32_t hash) {
  change();
  records_.forget(block, hash, kChangeDelete);
}

// Adds the operand to the key's number. The sum is validated again, although `areNumbers` checked it, because an
// earlier operation of the same command may have replaced the value.
void KvAtomic::increment(int32_t block) {
  const double sum = numberIn(block) + items_.operand;
  if (!isSafeInteger(sum)) {
    answer(kNotANumber, block, false);
    return;
  }
  const Decimal decimal(sum);
  answer(kOk, put(block, decimal.text(), block == 0 ? items_.ttl : kTtlKept), true);
}

void KvAtomic::touch(int32_t block) {
  if (block == 0) {
    answer(kNotFound, 0, false);
    return;
  }
  if (items_.operand != 0 && records_.store.revision(block) != items_.operand) {
    answer(kConflict, block, false);
    return;
  }
  const double ttl = items_.ttl;
  const int32_t moved = ttl == kTtlKept ? block : records_.store.setExpiry(block, hash_, expiry(ttl));
  if (moved == 0) records_.isOutOfMemory = true;
  answer(kOk, moved, false);
}

void KvAtomic::take(int32_t block) {
  const double nowUs = kUsPerMs * logTimeMs_;
  const double number = numberIn(block);
  if (std::isnan(number)) {
    answer(kNotANumber, block, false);
    return;
  }
  const double full = (number > nowUs ? number : nowUs) + items_.operand;
  const bool isThere = full - nowUs <= items_.ttl;
  double revision = 0;
  if (isThere && items_.operand > 0) {
    const Decimal decimal(full);
    const int32_t taken = put(block, decimal.text(), std::ceil(full / kUsPerMs) - logTimeMs_);
    revision = taken == 0 ? 0 : records_.store.revision(taken);
  }
  const Decimal left(full - nowUs);
  write(isThere ? kOk : kNotFound, revision, left.text());
}

// Deletes up to kExpiriesMax keys of a range. The result holds the number of deleted keys and the first key that
// remains in the range, if any.
void KvAtomic::clear() {
  KvStore& store = records_.store;
  const Text end = items_.value;
  const int32_t most =
      items_.operand > 0 && items_.operand < KvRecords::kExpiriesMax ? static_cast<int32_t>(items_.operand) : KvRecords::kExpiriesMax;
  const auto isInside = [&store, &end](int32_t block) {
    return block != 0 && (end.length == 0 || compare(end, store.key(block)) > 0);
  };
  int32_t count = 0;
  store.seekKey(items_.key);
  int32_t block = store.keys.block();
  for (; isInside(block) && count < most; block = store.keys.block()) {
    remove(block, KvStore::hashOf(store.key(block)));
    store.seekKey(items_.key);
    count += 1;
  }
  write(kOk, count, isInside(block) ? store.key(block) : Text{nullptr, 0});
}

// Writes an operation's result: the key's revision and, if `hasValue` is set, its value.
void KvAtomic::answer(KvStatus status, int32_t block, bool hasValue) {
  const KvStore& store = records_.store;
  const Text value = hasValue && block != 0 ? store.value(block) : Text{nullptr, 0};
  write(status, block == 0 ? 0 : store.revision(block), value);
}

void KvAtomic::write(KvStatus status, double revision, const Text& value) {
  const int64_t size = kResultBytes + 4 * int64_t{wordsOf(value.length)};
  if (reply_->length + size <= reply_->capacity) {
    int32_t* words = reply_->words + reply_->length / 4;
    writeHead(words, status, revision);
    words[1] = value.length;
    if (value.length > 0) copyText(value, words + kResultBytes / 4);
  }
  reply_->length += size;
}

}  // namespace synod
