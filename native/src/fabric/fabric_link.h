// A connection to a peer over a libfabric provider. Each side writes messages (bursts) directly from its own buffers
// into the peer's mailbox, a receive ring in registered memory. With RDMA hardware, the receiver's CPU is not involved.
//
//   send ─▶ fi_writemsg {header slot, ring bytes} ─▶ peer's DATA, remote completion data as doorbell
//   poll ─▶ completions: released sources, arrivals ─▶ MailboxReader ─▶ credit: 16 bytes into the peer's CREDIT
//
// A link that was given its sources counts as up only after a proof. It writes bytes of a source as padding that fills
// the peer's ring, which the peer skips and then acknowledges with a credit. Every release does that with padding, so
// the proof needs no support from the peer.
//
// Some providers report no completion if the peer is dead, so the link's owner needs timeouts. Each link has one mutex.
// The domain's background thread skips polling a link whose mutex is taken.
#pragma once
#include <mutex>
#include <vector>

#include "../mailbox/mailbox.h"
#include "fabric_domain.h"

namespace synod {

// The parameters that a peer needs in order to write to this side's mailbox (receive ring). They are sent over the
// authenticated sockets, in the hosts' native byte order (little-endian).
struct FabricOffer {
  uint32_t form;
  uint32_t addressLength;
  uint64_t base, key, capacity;
  Nonce nonce;  // seeds the header checksums of messages that are sent to this mailbox
  Nonce token;  // a secret that the peer must present in its connection request
  char provider[16];
  uint8_t address[128];
};
constexpr uint32_t kOfferForm = 1;
constexpr size_t kHeaderBytes = 64;  // buffer per write in flight, for a message header or a flow-control update

class FabricLink : public Link {
 public:
  FabricLink(std::shared_ptr<FabricDomain> domain, std::shared_ptr<LoopWaker> waker) : domain_(std::move(domain)), waker_(std::move(waker)) {}
  ~FabricLink() override { close(); }

  int create(uint64_t capacity);
  // Registers a region from which messages will be sent, and makes the link prove itself before it counts as up. Call
  // it before `meet`. Other regions are registered by their first `send`. Returns 0 or -errno.
  int addSource(const uint8_t* region, size_t size);
  FabricOffer offer() const;
  // Starts connecting with the parameters that the peer sent, and may be called only once. The dialing side connects
  // and presents the token from the other side's offer. The other side waits for a request with that token. Returns 0
  // or -errno.
  int meet(const FabricOffer& peer, bool isDialer);
  // Closes the endpoint and deregisters the mailbox memory, so that the peer can no longer write to it. This process
  // can still read the memory.
  void fence();
  const uint8_t* memory() const { return memory_; }

  int send(const BurstSource& source) override;
  int hasRoom(uint32_t length) override;
  int64_t poll(uint8_t* target, uint64_t size) override;
  uint64_t released() override;
  bool arm() override;
  LinkState state() override;
  int reason() override { return reason_; }
  void close() override;
  int scribble(uint64_t offset, const uint8_t* bytes, uint32_t length) override;

  // The following methods are called by the background thread of the FabricDomain.
  bool work(bool* isArmed);
  void connectIfDue();
  bool isExpecting(const Nonce& token);
  void accept(ofi::Info* request);
  bool owns(ofi::Fid* endpoint);
  void onConnected();
  void onShutdown(int error);
  // Returns the file descriptor on which the domain's thread can wait for this link's completions, or
  // kNothingToWaitFor. Returns kMustNotWait if something may have happened since the last call of `work`.
  int prepareWait();
  static constexpr int kNothingToWaitFor = -1, kMustNotWait = -2;

 private:
  // Tracks one remote write in flight. `context` must be the first member, because the context pointer of a completion
  // is cast back to its Slot.
  struct Slot {
    ofi::Context context;
    bool isInUse, isDone, isBurst;
  };

  // A region from which messages are sent. `registered` is null if the provider needs no local registration.
  struct Source {
    const uint8_t* bytes;
    size_t size;
    ofi::MemoryRegion* registered;
  };
  enum class Proof { kNotPending, kDue, kSent };

  int describeSource(const uint8_t* region, size_t size, void** descriptor);
  void advanceProof();
  int openEndpoint(ofi::Info* info);
  int openForDatagrams();
  int resolvePeer();
  void closeEndpoint();
  void giveUpMemory();
  int postReceives();
  int write(Slot& slot, const iovec* vectors, void** descriptors, size_t count, uint64_t remoteOffset, uint32_t data);
  Slot* freeSlot();
  void progress();
  void onCompletion(const ofi::CqEntry& entry);
  void onError();
  void settle();
  void giveCredit();
  bool isDue();
  bool findsRoom(uint64_t length) const { return writer_.hasRoom(length) && inFlight_ + 2 <= slots_.size(); }
  int makeRoom(uint32_t length);
  int fail(int error);

  const std::shared_ptr<FabricDomain> domain_;
  const std::shared_ptr<LoopWaker> waker_;
  std::mutex mutex_;
  std::atomic<LinkState> state_{LinkState::kFresh};
  std::atomic<int> reason_{0};
  std::atomic<bool> isConnectDue_{false};
  std::atomic<Proof> proof_{Proof::kNotPending};
  bool isExpectingPeer_ = false;
  bool isArmed_ = false;
  bool isBlocked_ = false;
  bool isClosed_ = false;

  uint8_t* memory_ = nullptr;  // the mailbox (receive ring), followed by buffers for outgoing headers
  size_t memorySize_ = 0;
  uint8_t* headers_ = nullptr;
  ofi::MemoryRegion* mailboxRegion_ = nullptr;
  ofi::MemoryRegion* headerRegion_ = nullptr;
  ofi::CompletionQueue* queue_ = nullptr;
  ofi::AddressVector* addresses_ = nullptr;
  ofi::Endpoint* endpoint_ = nullptr;
  int waitFd_ = -1;
  ofi::Address peerAddress_ = ofi::kAddrUnspec;

  FabricOffer own_{};
  FabricOffer peer_{};
  MailboxWriter writer_;
  MailboxReader reader_;
  std::vector<Source> sources_;
  std::vector<Slot> slots_;
  const Slot* creditSlot_ = nullptr;  // the slot of the latest credit, while that is in flight
  std::vector<ofi::Context> receives_;
  size_t nextSlot_ = 0, oldestSlot_ = 0, inFlight_ = 0;
  uint64_t released_ = 0, reported_ = 0;
  uint64_t arrivals_ = 0;
  uint64_t credited_ = 0;
  uint64_t blockedLength_ = 0;
  double unfinishedSinceMs_ = 0;
};

}  // namespace synod
