// A benchmark of the bare ring: two threads that only poll mailboxes, on separate cores if there are two.
#pragma once

namespace synod {

double ringRoundTripNs(int length, int rounds);
double ringStreamNs(int length, int bursts);

}  // namespace synod
