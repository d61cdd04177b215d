// The interface that the transport worker uses for every kind of link, and the registry of the process's links by
// handle.
//
// All methods run on the thread that owns the link, and none of them blocks. An operation that cannot proceed says so,
// and is retried after the waker has been called.
#pragma once
#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <string>

namespace synod {

// Wakes the owner's event loop. The interface keeps Node-API out of everything but the exports.
class LoopWaker {
 public:
  virtual ~LoopWaker() = default;
  // May be called from any thread. Does nothing once the loop has ended.
  virtual void wake() = 0;
  // Called by the owner once no thread will call `wake` again.
  virtual void release() = 0;
};

enum class LinkState { kFresh = 0, kConnecting = 1, kUp = 2, kClosed = 3 };

// The payload of a burst, and the attached region that contains it. Some links register the whole region.
struct BurstSource {
  const uint8_t* region;
  size_t regionSize;
  const uint8_t* bytes;
  uint32_t length, tag;
};

class Link {
 public:
  virtual ~Link() = default;
  // Returns 1 if the burst was accepted, 0 if there is no space now, or -errno if the link is unusable. The caller must
  // not change the bytes until `released` counts the burst.
  virtual int send(const BurstSource& source) = 0;
  // Returns 1 if a burst of `length` fits now, or -errno. Returns 0 if it does not fit, and the waker is called when
  // that changes.
  virtual int hasRoom(uint32_t length) = 0;
  // Copies complete bursts to `target` (see MailboxReader). Returns the number of bytes, which may be 0, or -errno.
  virtual int64_t poll(uint8_t* target, uint64_t size) = 0;
  // Returns the total number of bursts whose source may be overwritten.
  virtual uint64_t released() = 0;
  // Returns true if there is no work. The waker is then called once when that changes.
  virtual bool arm() = 0;
  virtual LinkState state() = 0;
  // Returns why the link closed: -errno, or 0 if this side closed it.
  virtual int reason() = 0;
  // Idempotent. Later writes from the peer are dropped, or land in memory that is no longer read.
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
