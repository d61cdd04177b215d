// The keys of one kv machine with their revisions, and what happens to them by time: twin of src/machine/kv/records.
#pragma once
#include <cstdint>
#include <limits>

#include "kv_history.h"
#include "kv_store.h"

namespace synod {

class KvRecords {
 public:
  // Keys that go at once because their time is over, or that one command deletes.
  static constexpr int32_t kExpiriesMax = 1000;

  KvStore store;
  KvHistory history;
  // Last revision given out.
  double revision = 0;
  bool isUpgraded = false;

  bool open() {
    revision = 0;
    isUpgraded = false;
    return store.open();
  }

  // `floor`: revision up to which changes are not known.
  void upgrade(double floor) {
    isUpgraded = true;
    store.isFine = true;
    history.clear(floor);
  }

  bool isExpired(int32_t block, double logTimeMs) const {
    const double expiry = store.expiry(block);
    return expiry > 0 && expiry <= logTimeMs;
  }

  // Block of a key, or 0; an expired one is removed.
  int32_t live(const KvKey& key, double logTimeMs) {
    const int32_t block = store.find(key);
    if (block == 0 || !isExpired(block, logTimeMs)) return block;
    remove(block, key.hash, kChangeExpiry);
    return 0;
  }

  // Removes a key for good; an upgraded machine gives that the next revision.
  void remove(int32_t block, int32_t hash, Change kind) {
    if (isUpgraded) {
      revision += 1;
      forget(block, hash, kind);
    } else {
      store.remove(block, hash);
    }
  }

  // Removes a key of an upgraded machine under the last revision given out.
  void forget(int32_t block, int32_t hash, Change kind) {
    history.add(kind, revision, store.key(block), Text{nullptr, 0});
    store.remove(block, hash);
  }

  // The value of a key was written: to be remembered where somebody may ask for it.
  void remember(int32_t block) {
    if (isUpgraded) history.add(kChangePut, store.revision(block), store.key(block), store.value(block));
  }

  // Log time at which the next key goes; infinite where none does.
  double dueMs() {
    if (store.expiries.count() == 0) return std::numeric_limits<double>::infinity();
    store.expiries.first();
    return store.expiry(store.expiries.block());
  }

  // Log time has come to this moment: what is due goes, in order, some keys at once.
  void elapse(double logTimeMs) {
    for (int32_t i = 0; i < kExpiriesMax && dueMs() <= logTimeMs; i++) {
      const int32_t block = store.expiries.block();
      remove(block, KvStore::hashOf(store.key(block)), kChangeExpiry);
    }
  }
};

}  // namespace synod
