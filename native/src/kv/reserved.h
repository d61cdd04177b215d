// Reserved address space that never moves, starts as zeros and uses memory only where it is written.
#pragma once
#include <cstddef>
#include <cstdint>
#if !defined(_WIN32)
#include <sys/mman.h>
#endif

namespace synod {

class ReservedWords {
 public:
  ReservedWords() = default;
  ReservedWords(const ReservedWords&) = delete;
  ReservedWords& operator=(const ReservedWords&) = delete;
  ~ReservedWords() { release(); }

  static constexpr size_t kLargePage = size_t{1} << 21;

  // Releases the current memory and reserves `count` 32-bit words. Returns false if that fails. A large reservation
  // uses huge pages, but with `startsSmall` only after `useHugePages` is called. Until then the kernel can merge the
  // reservation with adjacent ones into a single mapping.
  bool reserve(size_t count, [[maybe_unused]] bool startsSmall = false) {
    release();
#if defined(_WIN32)
    return false;
#else
    const bool isLarge = count * sizeof(int32_t) >= kLargePage / 8;
    const size_t bytes = isLarge ? (count * sizeof(int32_t) + kLargePage - 1) & ~(kLargePage - 1) : count * sizeof(int32_t);
    void* memory = mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (memory == MAP_FAILED) return false;
    words_ = static_cast<int32_t*>(memory);
    bytes_ = bytes;
#if defined(MADV_HUGEPAGE)
    if (isLarge && !startsSmall) madvise(memory, bytes, MADV_HUGEPAGE);
#endif
    return true;
#endif
  }

  // Switches the reservation to huge pages if the system supports them. The first 2 MiB are converted immediately,
  // which takes less than a millisecond.
  void useHugePages() {
#if defined(MADV_HUGEPAGE)
    // The value of MADV_COLLAPSE (Linux 6.1). It is defined here because the headers of glibc before 2.37 lack it.
    constexpr int kCollapse = 25;
    madvise(words_, bytes_, MADV_HUGEPAGE);
    madvise(words_, kLargePage, kCollapse);
#endif
  }

  int32_t* words() const { return words_; }

  void swap(ReservedWords* other) {
    int32_t* const words = words_;
    const size_t bytes = bytes_;
    words_ = other->words_;
    bytes_ = other->bytes_;
    other->words_ = words;
    other->bytes_ = bytes;
  }

  void release() {
#if !defined(_WIN32)
    if (words_ != nullptr) munmap(words_, bytes_);
#endif
    words_ = nullptr;
    bytes_ = 0;
  }

 private:
  int32_t* words_ = nullptr;
  size_t bytes_ = 0;
};

}  // namespace synod
