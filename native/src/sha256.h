// SHA-256 (FIPS 180-4) with the CPU's instructions for it, for inputs so short that `crypto.hash` spends most of its
// time on the call. There is no portable version, because that would hardly be faster than `crypto.hash`.
#pragma once
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <cstring>

#if defined(__x86_64__)
#include <cpuid.h>
#include <immintrin.h>
#define SYNOD_SHA256 1

namespace synod {

inline bool hasSha256() {
  unsigned a = 0, b = 0, c = 0, d = 0;
  return __get_cpuid_count(7, 0, &a, &b, &c, &d) != 0 && (b & (1u << 29)) != 0;
}

// The first 32 bits of the fractions of the square and cube roots of the first primes.
struct Sha256Constants {
  Sha256Constants() {
    const auto fractionOf = [](double root) { return static_cast<uint32_t>((root - std::floor(root)) * 4294967296.0); };
    for (int n = 2, count = 0; count < 64; n++) {
      int divisor = 2;
      while (n % divisor != 0) divisor++;
      if (divisor < n) continue;
      if (count < 8) initial[count] = fractionOf(std::sqrt(n));
      round[count++] = fractionOf(std::cbrt(n));
    }
  }
  int32_t initial[8];
  alignas(16) uint32_t round[64];
};

// Writes the first `count` bytes of an input's hash, at most 32, to `target`.
__attribute__((target("sha,ssse3"))) inline void sha256(const uint8_t* input, size_t length, uint8_t* target, size_t count) {
  static const Sha256Constants constants;
  // The padding takes the last one or two blocks.
  uint8_t padded[128] = {};
  const size_t whole = length & ~size_t{63};
  const size_t end = (length + 72) & ~size_t{63};
  const uint64_t bits = __builtin_bswap64(8 * uint64_t{length});
  if (length > whole) memcpy(padded, input + whole, length - whole);
  padded[length - whole] = 0x80;
  memcpy(padded + end - whole - 8, &bits, 8);
  const __m128i swap = _mm_set_epi8(12, 13, 14, 15, 8, 9, 10, 11, 4, 5, 6, 7, 0, 1, 2, 3);
  const int32_t* h = constants.initial;
  // The instructions keep the eight working variables in this order.
  __m128i abef = _mm_set_epi32(h[0], h[1], h[4], h[5]);
  __m128i cdgh = _mm_set_epi32(h[2], h[3], h[6], h[7]);
  for (size_t at = 0; at < end; at += 64) {
    const __m128i before[] = {abef, cdgh};
    const uint8_t* block = at < whole ? input + at : padded + (at - whole);
    __m128i w[4];
#pragma GCC unroll 16
    for (int i = 0; i < 16; i++) {
      __m128i& next = w[i & 3];
      if (i < 4) {
        next = _mm_shuffle_epi8(_mm_loadu_si128(reinterpret_cast<const __m128i*>(block) + i), swap);
      } else {
        const __m128i last = w[(i + 3) & 3];
        const __m128i sum = _mm_add_epi32(_mm_sha256msg1_epu32(next, w[(i + 1) & 3]), _mm_alignr_epi8(last, w[(i + 2) & 3], 4));
        next = _mm_sha256msg2_epu32(sum, last);
      }
      const __m128i words = _mm_add_epi32(next, _mm_load_si128(reinterpret_cast<const __m128i*>(constants.round) + i));
      cdgh = _mm_sha256rnds2_epu32(cdgh, abef, words);
      abef = _mm_sha256rnds2_epu32(abef, cdgh, _mm_unpackhi_epi64(words, words));
    }
    abef = _mm_add_epi32(abef, before[0]);
    cdgh = _mm_add_epi32(cdgh, before[1]);
  }
  const __m128i reverse = _mm_set_epi8(0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15);
  const __m128i hash[] = {_mm_shuffle_epi8(_mm_unpackhi_epi64(cdgh, abef), reverse), _mm_shuffle_epi8(_mm_unpacklo_epi64(cdgh, abef), reverse)};
  memcpy(target, hash, count);
}

}  // namespace synod
#endif
