// Maps integer ids to the shared memory regions that one JavaScript thread has registered with the addon. Raw pointers
// are safe to store, because the memory of a SharedArrayBuffer never moves. A region holds a reference that keeps its
// buffer alive, unless the caller has promised to keep the buffer alive while it uses the id.
#pragma once
#include <cstdint>
#include <napi.h>
#include <vector>

namespace synod {

struct Region {
  uint8_t* bytes = nullptr;
  size_t size = 0;
  Napi::Reference<Napi::TypedArray> keep;
};

struct Regions {
  std::vector<Region> all;
  // Ids that are free for reuse.
  std::vector<uint32_t> idle;

  // Returns the address of [offset, offset + size) in a region, or null if the range is out of bounds or NaN.
  uint8_t* at(uint32_t id, double offset, double size) {
    if (id >= all.size()) return nullptr;
    const bool isInside = offset >= 0 && size >= 0 && offset + size <= static_cast<double>(all[id].size);
    if (!isInside) return nullptr;
    return all[id].bytes + static_cast<size_t>(offset);
  }
};

}  // namespace synod
