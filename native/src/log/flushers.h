// The two kinds of background writer (flusher) for a write-ahead log: one thread that keeps many writes in flight with
// io_uring, or several threads that each perform one blocking write at a time.
#pragma once
#include <memory>
#include <string>

#include "log.h"

namespace synod {

// Returns null and sets `error` to the errno if io_uring is unavailable.
std::unique_ptr<Flusher> makeRingFlusher(Log* log, int* error);
std::unique_ptr<Flusher> makeThreadFlusher(Log* log, int threads);

}  // namespace synod
