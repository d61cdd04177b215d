// A link between two processes on one host, over shared memory. Each process owns the mailbox (receive ring) that it
// reads, and maps the peer's mailbox in order to write to it. A watcher thread wakes the receiver's event loop.
//
//   sender                               receiver
//   copy payload, header last            arm: SLEEPING := 1, check again
//   SLEEPING? swap for 0, RINGS + 1  ──▶ watcher waits for RINGS (futex on the mapping) ─▶ event loop ─▶ poll
//   full: WANT_ROOM := 1, check again ◀─ after a release: WANT_ROOM? swap for 0, RINGS + 1 in the sender's mailbox
//
// If the receiver is awake, notification costs the sender one load. The watcher sleeps in the kernel. On machines with
// spare cores it first spins for `spinNs`.
#pragma once
#include <thread>

#include "../mailbox/link.h"
#include "shared_mailbox.h"

namespace synod {

// The shared flags through which two processes wake each other, at offset kMailboxDoorbell of a mailbox. All accesses
// are sequentially consistent.
struct MailboxDoorbell {
  std::atomic<int32_t> sleeping;  // set by the receiver to request a wake-up; cleared by either side
  std::atomic<int32_t> rings;     // incremented to wake the receiver's watcher thread, which waits on it
  std::atomic<int32_t> waiting;   // set while the receiver's watcher thread sleeps in the kernel
  std::atomic<int32_t> wantRoom;  // set by a sender that waits for space; cleared by the receiver
  std::atomic<int32_t> closed;    // set by the sender when it will write no more
};
static_assert(sizeof(MailboxDoorbell) <= kMailboxCredit - kMailboxDoorbell, "the doorbell has a line of its own");

class ShmLink : public Link {
 public:
  explicit ShmLink(int64_t spinNs) : spinNs_(spinNs) {}
  ~ShmLink() override { close(); }

  int create(uint64_t capacity);
  // Maps the peer's mailbox (receive ring). If `waker` is given, also starts the thread that calls it whenever the peer
  // signals. Returns 0 or -errno.
  int attach(int pid, int fd, const Nonce& nonce, uint64_t capacity, std::shared_ptr<LoopWaker> waker);
  const SharedMailbox& own() const { return own_; }

  int send(const BurstSource& source) override;
  int hasRoom(uint32_t length) override;
  int64_t poll(uint8_t* target, uint64_t size) override;
  uint64_t released() override { return sent_; }
  bool arm() override;
  LinkState state() override;
  int reason() override { return reason_; }
  void close() override;
  int scribble(uint64_t offset, const uint8_t* bytes, uint32_t length) override;

 private:
  MailboxDoorbell& ownBell() const { return *reinterpret_cast<MailboxDoorbell*>(own_.bytes() + kMailboxDoorbell); }
  MailboxDoorbell& peerBell() const { return *reinterpret_cast<MailboxDoorbell*>(peer_.bytes() + kMailboxDoorbell); }
  bool findsRoom(uint64_t length);
  void watch();
  int fail(int error);

  SharedMailbox own_;
  SharedMailbox peer_;
  MailboxWriter writer_;
  MailboxReader reader_;
  std::shared_ptr<LoopWaker> waker_;
  std::thread watcher_;
  std::atomic<bool> isStopping_{false};
  const int64_t spinNs_;
  uint64_t sent_ = 0;
  uint64_t blockedLength_ = 0;
  bool isBlocked_ = false;
  bool isClosed_ = false;
  int reason_ = 0;
};

}  // namespace synod
