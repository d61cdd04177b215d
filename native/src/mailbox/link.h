// A link carries messages (bursts) between two processes, over shared memory or libfabric. This file has the interface
// that the transport worker uses for both kinds, and the registry of the process's links by handle.
//
// All methods run on the thread that owns the link, and none of them blocks. An operation that cannot proceed reports
// that in its result, and the owner retries it after the link has woken the owner's event loop.
#pragma once
#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <string>

namespace synod {

// Wakes the event loop of the thread that owns a link. It is an abstract class so that the links need not depend on
// Node-API.
class LoopWaker {
 public:
  virtual ~LoopWaker() = default;
  // Wakes the event loop. May be called from any thread, and does nothing once the loop has ended.
  virtual void wake() = 0;
  // Frees the waker's resources. The link's owner calls this once no thread will call `wake` again.
  virtual void release() = 0;
};

enum class LinkState { kFresh = 0, kConnecting = 1, kUp = 2, kClosed = 3 };

// The payload of a message (burst) to send, and the shared memory region that contains it. A libfabric link may have to
// register that whole region with its provider.
struct BurstSource {
  const uint8_t* region;
  size_t regionSize;
  const uint8_t* bytes;
  uint32_t length, tag;
};

class Link {
 public:
  virtual ~Link() = default;
  // Sends one message (burst). Returns 1 if it was accepted, 0 if there is no space now, or -errno if the link is
  // unusable. The caller must not change the source bytes until the count that `released` returns includes this
  // message.
  virtual int send(const BurstSource& source) = 0;
  // Returns 1 if a message of `length` bytes can be sent now, or -errno if the link is unusable. Returns 0 if there is
  // no space, in which case the owner's event loop is woken when there is.
  virtual int hasRoom(uint32_t length) = 0;
  // Copies completely received messages to `target` (see MailboxReader). Returns the number of bytes copied, which may
  // be 0, or -errno.
  virtual int64_t poll(uint8_t* target, uint64_t size) = 0;
  // Returns how many of the messages sent so far no longer need their source bytes, which the caller may then
  // overwrite.
  virtual uint64_t released() = 0;
  // Requests one wake-up of the owner's event loop when the link next has work, and returns true. Returns false,
  // without requesting it, if there is work already.
  virtual bool arm() = 0;
  virtual LinkState state() = 0;
  // Returns why the link closed: -errno, or 0 if this side closed it.
  virtual int reason() = 0;
  // Closes the link, and may be called repeatedly. Later writes from the peer are dropped, or land in memory that is no
  // longer read.
  virtual void close() = 0;
  // For tests: overwrites bytes in the peer's mailbox, as a faulty or dying sender would.
  virtual int scribble(uint64_t offset, const uint8_t* bytes, uint32_t length) = 0;
};

class LinkRegistry {
 public:
  static LinkRegistry& instance() {
    static LinkRegistry* registry = new LinkRegistry();  // never destroyed: threads may outlive static destructors
    return *registry;
  }

  int add(void* owner, std::shared_ptr<Link> link) {
    std::lock_guard<std::mutex> lock(mutex_);
    links_[++next_] = Entry{owner, std::move(link)};
    return next_;
  }

  std::shared_ptr<Link> find(int handle) {
    std::lock_guard<std::mutex> lock(mutex_);
    const auto found = links_.find(handle);
    return found == links_.end() ? nullptr : found->second.link;
  }

  void close(int handle) {
    std::shared_ptr<Link> link;
    {
      std::lock_guard<std::mutex> lock(mutex_);
      const auto found = links_.find(handle);
      if (found == links_.end()) return;
      link = std::move(found->second.link);
      links_.erase(found);
    }
    link->close();
  }

  // Closes the links of an isolate that is exiting.
  void closeAllOf(void* owner) {
    while (true) {
      int handle = 0;
      {
        std::lock_guard<std::mutex> lock(mutex_);
        for (const auto& entry : links_) {
          if (entry.second.owner == owner) handle = entry.first;
        }
      }
      if (handle == 0) return;
      close(handle);
    }
  }

 private:
  struct Entry {
    void* owner;
    std::shared_ptr<Link> link;
  };
  std::mutex mutex_;
  std::map<int, Entry> links_;
  int next_ = 0;
};

}  // namespace synod
