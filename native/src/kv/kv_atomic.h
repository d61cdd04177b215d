// Executes an ATOMIC command or query: a transaction whose checks select one of two branches of operations. Port of
// src/machine/kv/transaction; src/machine/kv/protocol/layout has the format.
//
//   evaluate the checks -> validate the numbers of the chosen branch -> apply its operations under one revision
#pragma once
#include <cstdint>

#include "kv_records.h"
#include "kv_reply.h"

namespace synod {

// Iterates over the items of an ATOMIC command: its precondition checks and its operations.
class KvItems {
 public:
  // Starts iterating over a command, and returns false if any part of it is malformed. `hasVersion3` allows the item
  // kinds that version 3 of the kv machine added, and `isQuery` forbids writes.
  bool open(const int32_t* words, int32_t length, bool hasVersion3, bool isQuery);
  void openUnchecked(const int32_t* words);
  // True if the current item acts on a key range. Its `key` is then the start of the range, and its `value` the end.
  bool hasRange() const;
  void rewind() { next_ = start_; }
  void skip(int32_t count) {
    for (int32_t i = 0; i < count; i++) next();
  }
  void next();

  int32_t checks = 0;
  int32_t operations = 0;
  int32_t others = 0;

  int32_t kind = 0;
  bool isGuard = false;
  bool isNegated = false;
  Text key{};
  Text value{};
  double operand = 0;
  double ttl = 0;

 private:
  bool checkNext();
  bool isKnown() const;
  bool isCheck() const;

  bool hasVersion3_ = false;
  const int32_t* start_ = nullptr;
  const int32_t* end_ = nullptr;
  const int32_t* next_ = nullptr;
};

class KvJobScan;

class KvAtomic {
 public:
  explicit KvAtomic(KvRecords* records) : records_(*records) {}

  // Executes a transaction and writes its reply. Returns false if memory is exhausted.
  bool apply(const int32_t* words, int32_t length, double logTimeMs, Reply* reply, bool isQuery = false);

  // Like `apply` without a reply, for a transaction of puts and deletes that the engine has encoded itself. It is not
  // validated, and no key may be due.
  bool applyWrites(const int32_t* words, double logTimeMs);

  // True if the last check of the most recent transaction failed.
  bool hasLastCheckFailed = false;

 private:
  int32_t find();
  int32_t check();
  bool holds();
  bool isUniform();
  int32_t first();
  int32_t last();
  bool areNumbers(int32_t skipped, int32_t count);
  double numberIn(int32_t block) const;
  void operate();
  void operateOn(int32_t block);
  bool mayBind(double ttl, const Text& key) const;
  double expiry(double ttl, double kept = 0) const;
  void append();
  void stamp();
  void claim();
  bool parkIfDelayed(KvJobScan* jobs, int32_t waiting);
  void entry(int32_t block, int32_t skipped);
  void copy();
  void inspect(int32_t block);
  void splice(int32_t found);
  void add(int32_t block);
  double change();
  int32_t put(int32_t found, const Text& value, double ttl);
  void remove(int32_t block, int32_t hash);
  void increment(int32_t block);
  void touch(int32_t block);
  void take(int32_t block);
  void clear();
  void answer(KvStatus status, int32_t block, bool hasValue);
  void write(KvStatus status, double revision, const Text& value);

  KvRecords& records_;
  KvItems items_;
  Reply* reply_ = nullptr;
  double logTimeMs_ = 0;
  int32_t hash_ = 0;
  bool hasChanged_ = false;
  bool isQuery_ = false;
};

}  // namespace synod
