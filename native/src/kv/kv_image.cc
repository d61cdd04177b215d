#include "kv_image.h"

namespace synod {
namespace {

constexpr int64_t kChunkWords = 1 << 14;
constexpr int32_t kRecordWords = 6;
constexpr size_t kChangesWordsMax = 1 << 26;
constexpr int32_t kLoadedTogether = 32;

// Returns the first chunk of an image without a history.
std::vector<int32_t> headOf(const KvRecords& records) {
  std::vector<int32_t> head(KvImage::kHeadWords);
  head[0] = std::max(records.version + 1, KvImage::kVersion);
  int32_t offset[2];
  writeNumber(offset, records.calendarOffset);
  head[1] = offset[0];
  head[7] = offset[1];
  writeNumber(head.data() + 2, records.revision);
  writeNumber(head.data() + 8, static_cast<double>(records.store.count()));
  return head;
}

// Appends the entry at `block` to `to` as a snapshot record, in 32-bit words:
//   KEY_LENGTH | VALUE_LENGTH | expiry x2 | revision x2 | key | value
void writeRecord(const KvStore& store, int32_t block, std::vector<int32_t>* to) {
  const Text key = store.key(block);
  const Text value = store.value(block);
  const size_t at = to->size();
  to->resize(at + static_cast<size_t>(kRecordWords + wordsOf(key.length) + wordsOf(value.length)));
  int32_t* words = to->data() + at;
  words[0] = key.length;
  words[1] = value.length;
  writeNumber(words + 2, store.expiry(block));
  writeNumber(words + 4, store.revision(block));
  copyText(key, words + kRecordWords);
  if (value.length > 0) copyText(value, words + kRecordWords + wordsOf(key.length));
}

}  // namespace

KvImage::KvImage(KvRecords* records)
    : store_(records->store), revision_(records->revision), history_(records->history.all()) {
  chunk_ = headOf(*records);
  writeNumber(chunk_.data() + 4, records->history.floor);
  chunk_[6] = static_cast<int32_t>(records->history.bytes());
  store_.watcher = this;
}

KvImage::~KvImage() {
  if (store_.watcher == this) store_.watcher = nullptr;
}

void KvImage::beforeChange(int32_t block) {
  if (store_.revision(block) > revision_) return;
  const std::string_view key = textOf(block);
  if (key <= last_ || aside_.count(key) != 0) return;
  Words& kept = aside_[std::string(key)];
  writeRecord(store_, block, &kept);
  bytesKept_ += static_cast<int64_t>(kept.size()) * 4;
}

const std::vector<int32_t>& KvImage::read() {
  if (!isHeadRead_) {
    isHeadRead_ = true;
    return chunk_;
  }
  chunk_.clear();
  if (historyRead_ == history_.size()) {
    readKeys();
    return chunk_;
  }
  const size_t from = historyRead_;
  while (historyRead_ < history_.size() && historyRead_ - from < kChunkWords)
    historyRead_ += static_cast<size_t>(KvHistory::sizeOf(history_.data() + historyRead_));
  chunk_.assign(history_.begin() + static_cast<std::ptrdiff_t>(from), history_.begin() + static_cast<std::ptrdiff_t>(historyRead_));
  return chunk_;
}

// Fills the next snapshot chunk with keys. The scan resumes where the previous chunk's scan ended, so that it need not
// skip again over keys that have changed since the snapshot began.
void KvImage::readKeys() {
  seekNext();
  mergeKeys();
  const int32_t block = store_.keys.block();
  isStoreRead_ = block == 0;
  if (block != 0) next_ = textOf(block);
}

void KvImage::seekNext() {
  if (isStoreRead_) {
    store_.keys.last();
  } else if (next_.empty()) {
    store_.keys.first();
  } else {
    std::vector<int32_t> words((next_.size() + 3) / 4);
    memcpy(words.data(), next_.data(), next_.size());
    store_.seekKey(Text{words.data(), static_cast<int32_t>(next_.size())});
  }
}

void KvImage::mergeKeys() {
  while (chunk_.size() < kChunkWords) {
    const int32_t own = nextUnchanged();
    const auto kept = aside_.begin();
    if (own == 0 && kept == aside_.end()) return;
    const std::string_view key = own == 0 ? std::string_view() : textOf(own);
    if (own != 0 && (kept == aside_.end() || key < kept->first)) {
      last_ = key;
      writeRecord(store_, own, &chunk_);
      store_.keys.next();
    } else {
      last_ = kept->first;
      chunk_.insert(chunk_.end(), kept->second.begin(), kept->second.end());
      bytesKept_ -= static_cast<int64_t>(kept->second.size()) * 4;
      aside_.erase(kept);
    }
  }
}

int32_t KvImage::nextUnchanged() {
  for (int32_t block = store_.keys.block(); block != 0; block = store_.keys.block()) {
    if (isUnchanged(block)) return block;
    store_.keys.next();
  }
  return 0;
}

bool KvImageLoader::begin(const int32_t* head) {
  records_.upgrade(head[0] - 1, numberAt(head + 4));
  records_.revision = numberAt(head + 2);
  records_.calendarOffset = numberOf(head[1], head[7]);
  historyBytes_ = head[6];
  keys_ = static_cast<int64_t>(numberAt(head + 8));
  last_ = 0;
  return records_.store.expect(keys_);
}

bool KvImageLoader::load(const int32_t* words, int64_t count) {
  if (historyBytes_ > 0) {
    records_.history.load(words, count);
    historyBytes_ -= 4 * count;
    return historyBytes_ >= 0;
  }
  KvStore& store = records_.store;
  for (int64_t at = 0; at < count;) {
    // The keys of a group are hashed first, so that the cache misses of their hash table slots overlap.
    KvKey keys[kLoadedTogether];
    int32_t size = 0;
    for (; size < kLoadedTogether && at < count; size++) {
      keys[size] = KvStore::keyOf(words + at + kRecordWords, words[at]);
      store.prefetchSlot(keys[size].hash);
      at += kRecordWords + wordsOf(words[at]) + wordsOf(words[at + 1]);
    }
    for (int32_t i = 0; i < size; i++, keys_--) {
      const KvKey& key = keys[i];
      const int32_t* record = key.words - kRecordWords;
      const Text value{key.words + wordsOf(key.length), record[1]};
      const bool isLast = last_ == 0 || compare(store.key(last_), key) < 0;
      const int32_t block = store.load(key, value.length, numberAt(record + 2), isLast);
      if (block == 0) return false;
      if (isLast) last_ = block;
      store.setRevision(block, numberAt(record + 4));
      if (value.length > 0) copyText(value, store.valueAt(block));
    }
  }
  return keys_ >= 0;
}

std::vector<int32_t> readChanges(const KvRecords& records) {
  const KvStore& store = records.store;
  if (!store.touched) return {};
  std::vector<int32_t> changes = headOf(records);
  std::vector<int32_t> tombstone;
  for (const std::string_view key : store.touched->sorted()) {
    const auto length = static_cast<int32_t>(key.size());
    tombstone.assign(static_cast<size_t>(kRecordWords + wordsOf(length)), 0);
    tombstone[0] = length;
    memcpy(tombstone.data() + kRecordWords, key.data(), key.size());
    const int32_t block = store.find(KvStore::keyOf(tombstone.data() + kRecordWords, length));
    if (block != 0) writeRecord(store, block, &changes);
    else changes.insert(changes.end(), tombstone.begin(), tombstone.end());
    if (changes.size() > kChangesWordsMax) return {};
  }
  return changes;
}

bool applyChanges(KvRecords* records, const int32_t* words, int64_t count) {
  if (count < KvImage::kHeadWords) return false;
  KvStore& store = records->store;
  records->version = words[0] - 1;
  records->revision = numberAt(words + 2);
  records->history.clear(records->revision);
  records->calendarOffset = numberOf(words[1], words[7]);
  for (int64_t at = KvImage::kHeadWords; at < count; at += kRecordWords + wordsOf(words[at]) + wordsOf(words[at + 1])) {
    const int32_t* record = words + at;
    const KvKey key = KvStore::keyOf(record + kRecordWords, record[0]);
    const Text value{key.words + wordsOf(key.length), record[1]};
    const int32_t found = store.find(key);
    if (numberAt(record + 4) == 0) {
      if (found != 0) store.remove(found, key.hash);
      continue;
    }
    const double expiry = numberAt(record + 2);
    const int32_t block = found == 0 ? store.insert(key, value.length, expiry != 0) : store.resize(found, key.hash, value.length);
    if (block == 0) return false;
    store.setRevision(block, numberAt(record + 4));
    if (value.length > 0) copyText(value, store.valueAt(block));
    if (store.setExpiry(block, key.hash, expiry) == 0) return false;
  }
  return static_cast<double>(store.count()) == numberAt(words + 8);
}

}  // namespace synod
