// Wakes threads that sleep in Node's event loop instead of in `parkOn`. Such a thread registers a JavaScript function
// for its doorbell, and marks the doorbell (DOORBELL_LOOP_OFFSET in rings/layout) so that ringers look it up.
#pragma once
#include <atomic>
#include <map>
#include <memory>
#include <mutex>
#include <napi.h>

#include "mailbox/napi_waker.h"
#include "park.h"

namespace synod {

class LoopWakers {
 public:
  // From now on, waking `doorbell` calls `onWake` on this thread. It ends with `remove`, or when the thread exits.
  static void add(Napi::Env env, int32_t* doorbell, Napi::Function onWake) {
    remove(env, doorbell);
    std::shared_ptr<LoopWaker> waker = NapiWaker::make(env, onWake);
    // Cleanup hooks run in reverse order, so this one runs before Node.js destroys the waker's thread-safe function.
    napi_add_env_cleanup_hook(env, forget, doorbell);
    std::lock_guard<std::mutex> lock(all().mutex);
    all().wakers[doorbell] = Entry{env, std::move(waker)};
    wakeLoop.store(wake);
    markOf(doorbell)->store(1);
  }

  // Does nothing unless this thread has registered `doorbell`.
  static void remove(napi_env env, int32_t* doorbell) {
    {
      std::lock_guard<std::mutex> lock(all().mutex);
      const auto found = all().wakers.find(doorbell);
      if (found == all().wakers.end() || found->second.env != env) return;
    }
    napi_remove_env_cleanup_hook(env, forget, doorbell);
    forget(doorbell);
  }

 private:
  struct Entry {
    napi_env env;
    std::shared_ptr<LoopWaker> waker;
  };

  struct Registry {
    std::mutex mutex;
    std::map<const void*, Entry> wakers;
  };

  // It is never freed, because threads may still ring after static destructors have run.
  static Registry& all() {
    static auto* registry = new Registry;
    return *registry;
  }

  // The mutex keeps the sleeper's thread from exiting during the call. Only a ring that finds the thread asleep gets
  // here, and that makes a system call anyway.
  static void wake(int32_t* doorbell) {
    std::lock_guard<std::mutex> lock(all().mutex);
    const auto found = all().wakers.find(doorbell);
    if (found != all().wakers.end()) found->second.waker->wake();
  }

  // The doorbell's memory may be gone by now, so its mark stays. A marked doorbell without a waker wakes nobody.
  static void forget(void* doorbell) {
    std::lock_guard<std::mutex> lock(all().mutex);
    const auto found = all().wakers.find(doorbell);
    if (found == all().wakers.end()) return;
    found->second.waker->release();
    all().wakers.erase(found);
  }
};

}  // namespace synod
