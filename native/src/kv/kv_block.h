// The layout of a block: the memory that holds one key with its value, in 32-bit words. Port of src/machine/kv/block.
//
//   block  | SIZES | VALUE_LENGTH | REVISION x2 | key words | value words | ... | EXPIRY x2, if EXPIRES is set |
//   SIZES  | EXPIRES, 1 bit | key length | size class, 8 bits |
#pragma once
#include <algorithm>
#include <cmath>
#include <cstdint>
#include <cstring>
#include <string_view>

namespace synod {

constexpr int32_t kSizesWord = 0;
constexpr int32_t kValueLengthWord = 1;
constexpr int32_t kRevisionWord = 2;
constexpr int32_t kBlockHeaderWords = 4;
constexpr int32_t kExpires = 1 << 30;
constexpr int32_t kExpiryWords = 2;

// A block of size class c below 32 has 2^c words, and the smallest class is 4. Higher classes stand for sizes between
// the powers of two, which snapshot format 2 does not support.
constexpr int32_t kClassMin = 4;
constexpr int32_t kClasses = 32;
constexpr int32_t kFineClasses = 4 * kClasses;
constexpr int32_t kLineWords = 16;

inline int32_t classWords(int32_t sizeClass) {
  if (sizeClass < kClasses) return 1 << sizeClass;
  const int32_t fine = sizeClass - kClasses;
  return ((4 + (fine & 3)) << (fine >> 2)) >> 2;
}

inline int32_t classOf(int32_t words, bool isFine) {
  const int32_t power = std::max(kClassMin, 32 - __builtin_clz(static_cast<uint32_t>(words - 1)));
  if (!isFine) return power;
  for (int32_t quarter = 1; quarter < 4; quarter++) {
    const int32_t size = ((4 + quarter) << (power - 1)) >> 2;
    if (size >= words && size % kLineWords == 0) return kClasses + 4 * (power - 1) + quarter;
  }
  return power;
}

// Combines the two 32-bit halves of an integer into a double. Values beyond 2^53 are rounded, as in JavaScript.
inline double numberOf(int32_t low, int32_t high) { return high * 4294967296.0 + static_cast<uint32_t>(low); }
inline double numberAt(const int32_t* words) { return numberOf(words[0], words[1]); }

inline void writeNumber(int32_t* words, double value) {
  const int64_t whole = static_cast<int64_t>(value);
  words[0] = static_cast<int32_t>(whole);
  words[1] = static_cast<int32_t>(whole >> 32);
}

inline bool isSafeInteger(double value) { return std::fabs(value) <= 9007199254740991.0 && value == std::trunc(value); }

constexpr int32_t wordsOf(int32_t bytes) { return static_cast<int32_t>((static_cast<int64_t>(bytes) + 3) >> 2); }

// Keeps the first `length & 3` bytes of a word and zeroes the rest.
inline int32_t lastWord(int32_t word, int32_t length) { return word & ((1 << (8 * (length & 3))) - 1); }

inline int32_t blockWords(int32_t keyLength, int32_t valueLength) {
  return kBlockHeaderWords + wordsOf(keyLength) + wordsOf(valueLength);
}

// A view of the bytes of a key or a value.
struct Text {
  const int32_t* words;
  int32_t length;
};

inline std::string_view bytesOf(const Text& text) { return {reinterpret_cast<const char*>(text.words), static_cast<size_t>(text.length)}; }

// These take the words of a block.
inline Text keyIn(const int32_t* block) { return {block + kBlockHeaderWords, (block[kSizesWord] >> 8) & 0x7fff}; }
inline int32_t expiryWord(int32_t sizes) { return classWords(sizes & 0xff) - kExpiryWords; }
inline double expiryIn(const int32_t* block) {
  const int32_t sizes = block[kSizesWord];
  return (sizes & kExpires) == 0 ? 0 : numberAt(block + expiryWord(sizes));
}

// Compares bytewise. The result is negative if `one` sorts before `other`, 0 if they are equal, and positive otherwise.
inline int32_t compare(const Text& one, const Text& other) {
  const int order = memcmp(one.words, other.words, static_cast<size_t>(std::min(one.length, other.length)));
  return order != 0 ? order : one.length - other.length;
}

inline bool areEqual(const Text& one, const Text& other) {
  return one.length == other.length && memcmp(one.words, other.words, static_cast<size_t>(one.length)) == 0;
}

// Copies `text` in whole 32-bit words, and zeroes the bytes of the last word that lie past the end of the text.
inline void copyText(const Text& text, int32_t* to) {
  const int32_t count = wordsOf(text.length);
  memcpy(to, text.words, static_cast<size_t>(count) * 4);
  if ((text.length & 3) != 0) to[count - 1] = lastWord(to[count - 1], text.length);
}

}  // namespace synod
