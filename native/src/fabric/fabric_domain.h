// A libfabric provider opened at one local address. It holds the state that its links (connections to peers) share, and
// a background thread that drives them. At startup the thread tests fencing: a closed link must block the peer's
// writes.
//
//   thread: open, test fencing ─▶ ready ─▶ event queue: connection requests by token, connected, shut down
//                                      └─▶ each link: completions, arrivals ─▶ waker of its owner
//
// Software providers make progress only when polled, and connecting can be slow. Both happen on the background thread,
// so that the thread that owns a link never waits for a peer.
#pragma once
#include <atomic>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "../mailbox/link.h"
#include "library.h"

namespace synod {

class FabricLink;

enum class FabricState { kOpening = 0, kReady = 1, kFailed = 2 };
enum class FenceProof { kUntested = 0, kProven = 1, kBroken = 2 };

class FabricDomain : public std::enable_shared_from_this<FabricDomain> {
 public:
  // `provider` is auto, verbs, efa, tcp or shm. `address` is the numeric local address to listen on, or empty for any.
  FabricDomain(std::string provider, std::string address) : wanted_(std::move(provider)), address_(std::move(address)) {}
  ~FabricDomain() { close(); }

  // Starts the domain's background thread, which opens the provider and calls `waker` when that has succeeded or
  // failed.
  void start(std::shared_ptr<LoopWaker> waker);
  void close();

  FabricState state() const { return state_; }
  std::string why();
  // The -errno with which a provider failed, or 0 if there is no library or no device.
  int error() const { return error_; }
  std::string providerName() const { return info_->fabric->providerName; }
  bool hasConnections() const { return info_->ep->type == ofi::kEpMsg; }
  bool hasDoorbell() const { return info_->domain->cqDataSize >= 4; }
  bool hasMode(int bit) const { return (info_->domain->mrMode & bit) != 0; }
  FenceProof fence() const { return fence_; }

  // The following methods give each FabricLink access to the libfabric objects that all links share.
  const FabricLibrary& library() const { return *library_; }
  const ofi::Info& info() const { return *info_; }
  ofi::Domain* domain() const { return domain_; }
  ofi::EventQueue* eventQueue() const { return eventQueue_; }
  const std::string& listenAddress() const { return listenAddress_; }
  int waitObject() const { return waitObject_; }
  int registerMemory(void* bytes, size_t size, uint64_t access, ofi::MemoryRegion** region);
  bool mayWaitFor(ofi::Fid* queue) { return fabric_->ops->tryWait(fabric_, &queue, 1) == 0; }
  void add(const std::shared_ptr<FabricLink>& link);
  void remove(FabricLink* link);
  // Wakes the domain's background thread for work that libfabric does not signal, such as a new link.
  void nudge();

 private:
  void run();
  int open();
  int tryProvider(const std::string& provider, int endpointType);
  int openObjects();
  int openListener();
  int proveFence();
  int proveFenceOf(FabricLink& writer, FabricLink& fenced);
  void readEvents();
  void onRequest(const ofi::EqCmEntry& entry, size_t length);
  std::shared_ptr<FabricLink> linkOf(ofi::Fid* endpoint);
  bool turn(const std::vector<std::shared_ptr<FabricLink>>& links, bool* isArmed);
  void waitForWork(const std::vector<std::shared_ptr<FabricLink>>& links, bool isArmed);
  void rest(bool isArmed);
  void closeObjects();
  void fail(int error, const std::string& step);

  const std::string wanted_;
  const std::string address_;
  const FabricLibrary* library_ = nullptr;
  ofi::Info* info_ = nullptr;
  ofi::Fabric* fabric_ = nullptr;
  ofi::Domain* domain_ = nullptr;
  ofi::EventQueue* eventQueue_ = nullptr;
  ofi::PassiveEndpoint* listener_ = nullptr;
  std::string listenAddress_;
  int waitObject_ = ofi::kWaitFd;
  std::shared_ptr<LoopWaker> waker_;
  std::thread thread_;
  std::atomic<bool> isStopping_{false};
  std::atomic<FabricState> state_{FabricState::kOpening};
  std::atomic<int> error_{0};
  FenceProof fence_ = FenceProof::kUntested;
  int eventFd_ = -1;  // the event queue's wait descriptor
  int nudgeFd_ = -1;  // an eventfd that wakes the thread for a new link, a connect or shutdown

  std::mutex mutex_;  // guards the members below
  std::string why_;
  std::vector<std::shared_ptr<FabricLink>> links_;
  uint64_t nextKey_ = 1;
  int quietTurns_ = 0;
};

}  // namespace synod
