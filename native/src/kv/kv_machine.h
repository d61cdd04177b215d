// Exposes the built-in key-value machine through the interface of native machines.
#pragma once
#include "synod_machine.h"

namespace synod {

const synod_machine* kvMachine();
// The used share of a machine's address space, from 0 to 1.
double kvMemoryShare(void* machine);
// Prefetches the keys of up to BATCH_COMMANDS_MAX upcoming queries.
void kvPrefetch(void* machine, const uint8_t* bytes, const int32_t* offsets, const int32_t* lengths, int32_t count);

}  // namespace synod
