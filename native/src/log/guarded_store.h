// Stores to persistent memory that survive a bad block. A media error in a mapping is not an errno but the signal
// SIGBUS, which would end the process with all its replicas.
//
//   storeDurably ── SIGBUS on this thread ──▶ handler ── jumps back ──▶ EIO
//   any other SIGBUS ──▶ the handler that was installed before, or the default action
#pragma once
#include <cstddef>
#include <cstdint>

namespace synod {

// Installs the process's SIGBUS handler, unless an earlier call has done so.
void guardStores();
// Copies bytes to persistent memory and fences them. Returns 0, or EIO if the memory could not be written, in which
// case a part of the bytes may have been stored. `guardStores` must have been called.
int storeDurably(uint8_t* target, const uint8_t* source, size_t size);

}  // namespace synod
