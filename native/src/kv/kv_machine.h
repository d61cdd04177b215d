// The ready-made key-value machine behind the interface of every native machine.
#pragma once
#include "synod_machine.h"

namespace synod {

const synod_machine* kvMachine();
// Which part of the memory that there can be one of its machines uses, 0 to 1.
double kvMemoryShare(void* machine);
// These queries come next, BATCH_COMMANDS_MAX at most: the memory of their keys is fetched together.
void kvPrefetch(void* machine, const uint8_t* bytes, const int32_t* offsets, const int32_t* lengths, int32_t count);

}  // namespace synod
