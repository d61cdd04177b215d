// The keys of a kv machine with their revisions and expiries. Port of src/machine/kv/records.
#pragma once
#include <cstdint>
#include <limits>

#include "kv_history.h"
#include "kv_store.h"

namespace synod {

// A key's stored expiry can be negative. A value from -kLeaseIdMax to -2 is the negated id of the lease with which the
// key expires. A lower value is a calendar date, encoded as kCalendarBase plus the Unix time in ms.
constexpr double kLeaseIdMax = 4503599627370495.0;
constexpr double kCalendarBase = -9007199254740992.0;
constexpr double kNever = std::numeric_limits<double>::infinity();

// The kinds of key that the kv machine reserves for its own records. Each such key starts with eight bytes: 0xff,
// "synod", a zero byte and the kind.
enum Reserved : int32_t { kReservedId, kReservedLease, kReservedParked, kReservedRun };
constexpr int32_t kReservedWord = 0x6e7973ff;
constexpr int32_t reservedWord(Reserved kind) { return 0x646f | (kind << 24); }
constexpr int32_t kParkedWords = 3;

inline bool isLeaseKey(const Text& key) {
  return key.length == 16 && key.words[0] == kReservedWord && key.words[1] == reservedWord(kReservedLease);
}

class KvRecords {
 public:
  // The maximum number of keys that one call of `elapse` expires, or that one CLEAR operation deletes.
  static constexpr int32_t kExpiriesMax = 1000;

  KvStore store;
  KvHistory history;
  // The last revision assigned.
  double revision = 0;
  // The kv version to which the machine has been upgraded.
  int32_t version = 1;
  // The offset in ms to add to log time (the clock of the replicated log) to get Unix time.
  double calendarOffset = 0;
  // Set when a memory allocation fails. `apply` then reports a failure, which stops the shard on this replica.
  bool isOutOfMemory = false;

  bool open() {
    revision = 0;
    version = 1;
    isOutOfMemory = false;
    calendarOffset = 0;
    return store.open();
  }

  bool isUpgraded() const { return version > 1; }

  // Raises the version. The first call starts the history of changes, after revision `floor`.
  void upgrade(int32_t to, double floor) {
    if (!isUpgraded()) history.clear(floor);
    version = std::max(version, to);
    store.isFine = true;
  }

  // The log time at which a key expires, or kNever.
  double deadline(int32_t block) const {
    const double expiry = store.expiry(block);
    if (expiry >= 0) return expiry == 0 ? kNever : expiry;
    // The deadline is at least 1, because after a snapshot restore the machine is called with log time 0, and no key
    // may expire in that call.
    if (expiry < -kLeaseIdMax) return std::max(1.0, expiry - kCalendarBase - calendarOffset);
    const int32_t lease = findLease(-expiry);
    return lease == 0 ? 0 : deadline(lease);
  }

  // If the key is live and has a date, this also notes the date in `earliestDate`.
  bool isExpired(int32_t block, double logTimeMs) const {
    const double expiry = store.expiry(block);
    if (expiry >= 0) return expiry != 0 && expiry <= logTimeMs;
    if (expiry >= -kLeaseIdMax) {
      const int32_t lease = findLease(-expiry);
      return lease == 0 || isExpired(lease, logTimeMs);
    }
    if (deadline(block) <= logTimeMs) return true;
    const double date = expiry - kCalendarBase;
    if (earliestDate == 0 || date < earliestDate) earliestDate = date;
    return false;
  }

  // The earliest date of the live keys that this thread has found, or 0. Several threads may query a machine at once.
  static inline thread_local double earliestDate = 0;

  // Returns the address of the entry that represents the lease with this id, or 0 if there is none.
  int32_t findLease(double id) const {
    int32_t key[4] = {kReservedWord, reservedWord(kReservedLease)};
    writeNumber(key + 2, id);
    return store.find(KvStore::keyOf(key, sizeof(key)));
  }

  // Creates or resizes a key's entry for a value of `valueLength` bytes, and sets the entry's revision to the store's
  // current one. Returns the entry's address, or 0 if memory is exhausted.
  int32_t prepare(const KvKey& key, int32_t valueLength, bool willExpire = false) {
    const int32_t found = store.find(key);
    const int32_t block = found == 0 ? store.insert(key, valueLength, willExpire) : store.resize(found, key.hash, valueLength);
    if (block == 0) isOutOfMemory = true;
    else store.setRevision(block, revision);
    return block;
  }

  // Writes a value and an expiry under a key, at the store's current revision. Returns the entry's address, or 0 if
  // memory is exhausted.
  int32_t write(const Text& name, const Text& value, double expiry) {
    const KvKey key = KvStore::keyOf(name.words, name.length);
    int32_t block = prepare(key, value.length, expiry != 0);
    if (block == 0) return 0;
    copyText(value, store.valueAt(block));
    block = store.setExpiry(block, key.hash, expiry);
    if (block == 0) isOutOfMemory = true;
    return block;
  }

  // Returns the address of a key's entry, or 0 if the key is missing or has expired. An expired key is also removed.
  int32_t live(const KvKey& key, double logTimeMs) {
    const int32_t block = store.find(key);
    if (block == 0 || !isExpired(block, logTimeMs)) return block;
    remove(block, key.hash, kChangeExpiry);
    return 0;
  }

  // Removes a key. From version 2 of the kv machine on, the removal increments the revision and is recorded in the
  // history.
  void remove(int32_t block, int32_t hash, Change kind) {
    if (isUpgraded()) {
      revision += 1;
      forget(block, hash, kind);
    } else {
      store.remove(block, hash);
    }
  }

  // Removes a key and records that in the history, without incrementing the revision. Removing a lease also removes the
  // keys attached to it. If an expiring key is parked (a temporarily hidden queue job), its value is written back under
  // its original key.
  void forget(int32_t block, int32_t hash, Change kind) {
    history.add(kind, revision, store.key(block), Text{nullptr, 0});
    const double lease = leaseOf(block);
    if (version >= 3 && kind == kChangeExpiry) unpark(block);
    store.remove(block, hash);
    if (lease == 0) return;
    for (int32_t member = store.firstBound(-lease); member != 0; member = store.firstBound(-lease))
      forget(member, KvStore::hashOf(store.key(member)), kChangeExpiry);
  }

  // Records a key's new value in the history of changes. A kv machine that was never upgraded keeps no history.
  void remember(int32_t block) {
    if (isUpgraded()) history.add(kChangePut, store.revision(block), store.key(block), store.value(block));
  }

  // The log time at which the next key expires, or kNever.
  double dueMs() {
    if (store.expiries.count() == 0 && store.bound.count() == 0) return kNever;
    const int32_t block = nextDue();
    return block == 0 ? kNever : deadline(block);
  }

  // Removes up to kExpiriesMax expired keys, earliest deadline first.
  void elapse(double logTimeMs) {
    for (int32_t i = 0; i < kExpiriesMax && dueMs() <= logTimeMs; i++) {
      const int32_t due = nextDue();
      store.prefetchExpiring(due);
      // The keys bound to a lease are removed one by one before the lease's own key, so that a large lease does not
      // stall the shard.
      const double lease = leaseOf(due);
      const int32_t member = lease == 0 ? 0 : store.firstBound(-lease);
      const int32_t block = member == 0 ? due : member;
      remove(block, KvStore::hashOf(store.key(block)), kChangeExpiry);
    }
  }

 private:
  // If the block's key represents a lease, returns that lease's id. Otherwise returns 0.
  double leaseOf(int32_t block) const {
    if (version < 3 || !isLeaseKey(store.key(block))) return 0;
    const double id = numberAt(store.key(block).words + 2);
    return id > 0 && id <= kLeaseIdMax ? id : 0;
  }

  // If `block` holds a parked key (a reserved prefix followed by an original key), writes its value back under the
  // original key.
  void unpark(int32_t block) {
    const Text key = store.key(block);
    const int32_t length = key.length - 4 * kParkedWords;
    if (length <= 0 || key.words[0] != kReservedWord || key.words[1] != reservedWord(kReservedParked)) return;
    const int32_t target = write(Text{key.words + kParkedWords, length}, store.value(block), 0);
    if (target != 0) remember(target);
  }

  // Returns the address of the entry that expires next, or 0 if there is none. Only keys with their own TTL or calendar
  // date count, and not those that expire with a lease.
  int32_t nextDue() {
    const int32_t timed = store.expiries.front();
    if (store.bound.count() == 0) return timed;
    const int32_t dated = store.bound.front();
    if (store.expiry(dated) >= -kLeaseIdMax) return timed;
    return timed != 0 && deadline(timed) <= deadline(dated) ? timed : dated;
  }
};

}  // namespace synod
