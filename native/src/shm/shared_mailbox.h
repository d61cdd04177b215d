// The memory of a mailbox (receive ring) that another process on this host maps. It is an anonymous file, which the
// peer opens through the owner's /proc entry. The file is sealed against truncation, because a read past its end would
// cause SIGBUS. The file disappears with its last mapping, so a killed process leaves nothing behind.
#pragma once
#include <cstdint>

#include "../mailbox/mailbox.h"

namespace synod {

class SharedMailbox {
 public:
  SharedMailbox() = default;
  SharedMailbox(const SharedMailbox&) = delete;
  SharedMailbox& operator=(const SharedMailbox&) = delete;
  ~SharedMailbox();

  // Creates a mailbox owned by this process. Returns 0 or -errno.
  int create(uint64_t capacity);
  // Maps the mailbox that process `pid` has open as `fd`, and checks its nonce and capacity. Returns 0 or -errno.
  int attach(int pid, int fd, const Nonce& nonce, uint64_t capacity);

  uint8_t* bytes() const { return bytes_; }
  uint8_t* data() const { return bytes_ + kMailboxData; }
  uint64_t capacity() const { return capacity_; }
  const Nonce& nonce() const { return nonce_; }
  int fd() const { return fd_; }
  bool isMapped() const { return bytes_ != nullptr; }

 private:
  int map(int fd);

  uint8_t* bytes_ = nullptr;
  uint64_t capacity_ = 0;
  Nonce nonce_{};
  int fd_ = -1;  // stays open so that the peer can open the file through /proc
};

}  // namespace synod
