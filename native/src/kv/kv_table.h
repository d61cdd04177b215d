// The kv store's hash table, which maps a key's hash to the address of its block by linear probing.
//
//   | hash, block | hash, block | ...          block 0 = free slot, -1 = tombstone
//
// A half-full table is rebuilt without its tombstones, at twice the size if needed. `grow` does that in short steps,
// in the order of the old table's slots. A hash belongs to the old table until the steps have passed its first slot
// there, so a lookup always reads one table, and the new table's pages are touched one after the other.
#pragma once
#include <algorithm>
#include <cstdint>
#include <memory>

#include "frozen_words.h"
#include "reserved.h"

namespace synod {

class KvTable {
 public:
  static constexpr int64_t kSlotsMin = 1 << 12;

  // Empties the table and gives it `slots` slots, a power of two, of which `used` will be filled from a memory dump.
  // Returns false if memory is exhausted.
  bool open(int64_t slots, int32_t used = 0) {
    thaw();
    old_.memory.release();
    old_.last = moved_ = 0;
    used_ = used;
    now_.last = static_cast<uint32_t>(2 * slots - 2);
    return now_.memory.reserve(2 * static_cast<size_t>(slots));
  }

  int32_t* words() const { return now_.memory.words(); }
  int64_t slots() const { return now_.last / 2 + 1; }
  // The number of slots that are not free.
  int32_t used() const { return used_; }

  // Prefetches the slot that `find` reads first.
  __attribute__((always_inline)) void prefetch(int32_t hash) const {
    const Slots& own = slotsOf(hash);
    __builtin_prefetch(own.memory.words() + own.home(hash));
  }

  // Returns the first block with this hash for which `matches(block)` is true, or 0.
  template <class Matches>
  __attribute__((always_inline)) int32_t find(int32_t hash, const Matches& matches) const {
    const Slots& own = slotsOf(hash);
    const int32_t* table = own.memory.words();
    for (uint32_t slot = own.home(hash);; slot = (slot + 2) & own.last) {
      const int32_t block = table[slot + 1];
      if (block == 0) return 0;
      if (block > 0 && table[slot] == hash && matches(block)) return block;
    }
  }

  // Must be called before each `link`, with the number of keys. Unless `isGradual` is set, a rebuild completes at once
  // and chooses the same slots as the TypeScript table. Returns false if memory is exhausted.
  bool makeRoom(int64_t keys, bool isGradual) {
    if (isGrowing()) {
      grow(kStepSlots);
      return true;
    }
    return 2 * (int64_t{used_} + 1) < slots() || rebuild(4 * keys >= slots() ? 2 * slots() : slots(), isGradual);
  }

  void link(int32_t hash, int32_t block) {
    const Slots& own = slotsOf(hash);
    const int32_t* table = own.memory.words();
    uint32_t slot = own.home(hash);
    while (table[slot + 1] > 0) slot = (slot + 2) & own.last;
    if (table[slot + 1] == 0 && &own == &now_) used_ += 1;
    write(own, slot, hash, block);
  }

  void replace(int32_t hash, int32_t block, int32_t moved) {
    const Slots& own = slotsOf(hash);
    uint32_t slot = own.home(hash);
    while (own.memory.words()[slot + 1] != block || own.memory.words()[slot] != hash) slot = (slot + 2) & own.last;
    write(own, slot, hash, moved);
  }

  void unlink(int32_t hash, int32_t block) { replace(hash, block, -1); }

  bool isGrowing() const { return old_.last != 0; }

  // Continues a rebuild with the hashes that start in the next `count` slots of the old table.
  void grow(uint32_t count) {
    const uint32_t from = moved_;
    moved_ = std::min(from + 2 * count, old_.last + 2);
    const int32_t* table = old_.memory.words();
    for (uint32_t next = from; next < moved_ || table[(next & old_.last) + 1] != 0; next += 2) {
      const int32_t* slot = table + (next & old_.last);
      // A probe that wraps around is seen at the start of the table too, but is moved only from its end.
      const uint32_t home = old_.home(slot[0]);
      if (slot[1] > 0 && home >= from && home < moved_ && home <= next && next - home <= old_.last) link(slot[0], slot[1]);
    }
    if (moved_ > old_.last) dropOld();
  }

  // Starts a copy-on-write view of the slots, for a memory dump. The table must not be growing.
  void freeze() { frozen_ = std::make_unique<FrozenWords>(words(), 2 * slots()); }
  FrozenWords* frozen() const { return frozen_.get(); }
  void thaw() {
    frozen_.reset();
    frozenMemory_.release();
  }

 private:
  // Each insertion advances a rebuild by this many slots, so the old table gets hardly fuller meanwhile.
  static constexpr uint32_t kStepSlots = 128;

  struct Slots {
    ReservedWords memory;
    // The index of the last slot, in 32-bit words. Each slot takes two words, so slot indexes are even.
    uint32_t last = 0;

    uint32_t home(int32_t hash) const { return (static_cast<uint32_t>(hash) << 1) & last; }
  };

  const Slots& slotsOf(int32_t hash) const { return __builtin_expect(isGrowing(), 0) && old_.home(hash) >= moved_ ? old_ : now_; }

  void write(const Slots& own, uint32_t slot, int32_t hash, int32_t block) {
    int32_t* table = own.memory.words();
    if (frozen_ && frozen_->words() == table) frozen_->keep(slot, 2);
    table[slot] = hash;
    table[slot + 1] = block;
  }

  bool rebuild(int64_t slots, bool isGradual) {
    if (!old_.memory.reserve(2 * static_cast<size_t>(slots))) return false;
    old_.memory.swap(&now_.memory);
    old_.last = now_.last;
    now_.last = static_cast<uint32_t>(2 * slots - 2);
    used_ = 0;
    moved_ = isGradual ? 0 : old_.last + 2;
    if (isGradual) return true;
    const int32_t* table = old_.memory.words();
    for (uint32_t slot = 0; slot <= old_.last; slot += 2)
      if (table[slot + 1] > 0) link(table[slot], table[slot + 1]);
    dropOld();
    return true;
  }

  void dropOld() {
    if (frozen_ && frozen_->words() == old_.memory.words()) frozenMemory_.swap(&old_.memory);
    old_.memory.release();
    old_.last = 0;
  }

  Slots now_;
  // The table that a rebuild is emptying. Its `last` is 0 if there is none.
  Slots old_;
  // The hashes whose first slot in the old table has an index below this are in the new table.
  uint32_t moved_ = 0;
  int32_t used_ = 0;
  // The view through which a memory dump reads the slots. If a rebuild replaces them meanwhile, `frozenMemory_` keeps
  // them alive.
  std::unique_ptr<FrozenWords> frozen_;
  ReservedWords frozenMemory_;
};

}  // namespace synod
