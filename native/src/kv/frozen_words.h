// A copy-on-write view that lets a snapshot read memory as it was at one moment, chunk by chunk, while the memory keeps
// changing. Port of src/machine/kv/copy-on-write, which explains the design.
#pragma once
#include <cstdint>
#include <cstring>
#include <memory>
#include <vector>

namespace synod {

class FrozenWords {
 public:
  static constexpr int64_t kUnitWords = 1 << 16;

  FrozenWords(const int32_t* words, int64_t end)
      : words_(words),
        end_(end),
        isKept_(static_cast<size_t>((end / kLineWords + 31) / 32)),
        heads_(static_cast<size_t>((end + kUnitWords - 1) / kUnitWords), kNone) {}

  const int32_t* words() const { return words_; }
  bool isRead() const { return cursor_ >= end_; }
  int64_t bytesKept() const { return kept_ * kLineWords * 4; }

  // Saves the old contents of `count` 32-bit words at index `from` for the snapshot. Must be called before they change.
  void keep(int64_t from, int64_t count) {
    const int64_t end = from + count < end_ ? from + count : end_;
    for (int64_t at = from < cursor_ ? cursor_ : from & -kLineWords; at < end; at += kLineWords) {
      const int64_t line = at / kLineWords;
      const uint32_t bit = 1u << (line & 31);
      uint32_t& bits = isKept_[static_cast<size_t>(line >> 5)];
      if ((bits & bit) != 0) continue;
      bits |= bit;
      putAside(at);
    }
  }

  // Copies the next chunk of memory into `unit`, as it was when the view was created. Returns its length in 32-bit
  // words.
  int64_t read(int32_t* unit) {
    const int64_t from = cursor_;
    const int64_t count = end_ - from < kUnitWords ? end_ - from : kUnitWords;
    memcpy(unit, words_ + from, static_cast<size_t>(count) * 4);
    int32_t& head = heads_[static_cast<size_t>(from / kUnitWords)];
    while (head != kNone) {
      Line& line = lineAt(head);
      memcpy(unit + (line.place - from), line.words, sizeof(line.words));
      const int32_t next = line.next;
      line.next = free_;
      free_ = head;
      head = next;
      kept_ -= 1;
    }
    cursor_ = from + count;
    return count;
  }

 private:
  static constexpr int64_t kLineWords = 16;
  static constexpr int kSlabBits = 12;
  static constexpr int32_t kNone = -1;

  struct Line {
    int64_t place;
    int32_t next;
    int32_t words[kLineWords];
  };

  Line& lineAt(int32_t id) { return slabs_[static_cast<size_t>(id >> kSlabBits)][id & ((1 << kSlabBits) - 1)]; }

  void putAside(int64_t place) {
    if (free_ == kNone) grow();
    const int32_t id = free_;
    Line& line = lineAt(id);
    int32_t& head = heads_[static_cast<size_t>(place / kUnitWords)];
    free_ = line.next;
    line.next = head;
    head = id;
    line.place = place;
    memcpy(line.words, words_ + place, sizeof(line.words));
    kept_ += 1;
  }

  void grow() {
    const int32_t base = static_cast<int32_t>(slabs_.size()) << kSlabBits;
    slabs_.emplace_back(new Line[1 << kSlabBits]);
    for (int32_t i = 0; i < 1 << kSlabBits; i++) slabs_.back()[i].next = i + 1 < 1 << kSlabBits ? base + i + 1 : kNone;
    free_ = base;
  }

  const int32_t* words_;
  int64_t end_;
  int64_t cursor_ = 0;
  int64_t kept_ = 0;
  int32_t free_ = kNone;
  // Memory is saved in 64-byte lines. `isKept_` has one bit per line, set once the line is saved. `heads_` starts the
  // list of saved lines of each snapshot chunk, and `slabs_` holds the saved copies.
  std::vector<uint32_t> isKept_;
  std::vector<int32_t> heads_;
  std::vector<std::unique_ptr<Line[]>> slabs_;
};

}  // namespace synod
