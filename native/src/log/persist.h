// Copies data to persistent memory. Whole cache lines bypass the cache if the CPU supports that, and all other stores
// are written back explicitly.
//
//   persistCopy ── whole lines: non-temporal stores │ partial lines: store, write back ──▶ persistFence ──▶ durable
//
// The data is durable only if the target is mapped with MAP_SYNC. On other memory these are just fast copies.
#pragma once
#include <cstddef>
#include <cstdint>

namespace synod {

constexpr size_t kLineBytes = 64;

// Returns a human-readable name of the instructions in use, or null if the CPU cannot write cache lines back to
// persistent memory.
const char* persistMeans();
// Copies bytes to persistent memory. The copy is durable once persistFence has returned. The write-ahead log passes a
// source and a target that have the same offset within a 64-byte cache line.
void persistCopy(uint8_t* target, const uint8_t* source, size_t size);
void persistFence();

}  // namespace synod
