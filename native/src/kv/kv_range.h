// Answers the kv machine's range, count, history and version queries. These queries change no data, but they do move
// the cursors of the store's ordered indexes and sort their leaves. Port of src/machine/kv/range.
#pragma once
#include <cstdint>

#include "kv_records.h"
#include "kv_reply.h"

namespace synod {

class KvRange {
 public:
  static constexpr int32_t kRangeOp = 8;
  static constexpr int32_t kHistoryOp = 9;
  static constexpr int32_t kChangesOp = 13;
  static constexpr int32_t kInfoOp = 14;

  explicit KvRange(KvRecords* records) : records_(*records) {}

  void query(const int32_t* words, int32_t length, double logTimeMs, Reply* reply);

 private:
  bool parse(const int32_t* words, int32_t length);
  void changes(const int32_t* words, Reply* reply);
  Text valueOf(int32_t block) const { return (flags_ & kKeysOnly) == 0 ? records_.store.value(block) : Text{nullptr, 0}; }
  void begin();
  int32_t next();
  bool isInside(int32_t block, bool isReverse) const;
  int32_t count();
  void entries(int32_t limit, Reply* reply);
  void write(int32_t block, int32_t* to) const;
  void head(Reply* reply, int32_t count, bool hasMore, int64_t length) const;

  KvRecords& records_;
  int32_t flags_ = 0;
  Text from_{};
  Text to_{};
  double logTimeMs_ = 0;
};

}  // namespace synod
