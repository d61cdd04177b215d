// Benchmarks the mailbox ring buffer alone. Two threads exchange messages by busy-polling, on separate cores if the
// machine has at least two.
#pragma once

namespace synod {

double ringRoundTripNs(int length, int rounds);
double ringStreamNs(int length, int bursts);

}  // namespace synod
