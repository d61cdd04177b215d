// The keys that a store has changed since resharding began to build from it. Port of src/machine/kv/touched-keys.
#pragma once
#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>
#include <unordered_set>
#include <vector>

namespace synod {

class TouchedKeys {
 public:
  explicit TouchedKeys(int64_t bytesMax) : bytesLeft_(bytesMax) {}

  // Returns false once the keys need more than their memory.
  bool add(std::string_view key) {
    sought_ = key;
    if (keys_.insert(sought_).second) bytesLeft_ -= kEntryBytes + static_cast<int64_t>(key.size());
    return bytesLeft_ >= 0;
  }

  std::vector<std::string_view> sorted() const {
    std::vector<std::string_view> keys(keys_.begin(), keys_.end());
    std::sort(keys.begin(), keys.end());
    return keys;
  }

 private:
  static constexpr int64_t kEntryBytes = 80;

  std::unordered_set<std::string> keys_;
  // Reused, so that a known key allocates nothing.
  std::string sought_;
  int64_t bytesLeft_;
};

}  // namespace synod
