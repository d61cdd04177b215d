#include "guarded_store.h"

#include <atomic>
#include <cerrno>
#include <csetjmp>
#include <csignal>
#include <dlfcn.h>
#include <mutex>

#include "persist.h"

namespace synod {
namespace {

// Where the thread continues if its store faults. It is null outside storeDurably.
thread_local sigjmp_buf* volatile resume = nullptr;
struct sigaction previous {};

void onBusError(int signal, siginfo_t* info, void* context) {
  // A signal that another process sent, or an early notice of a memory error, was not caused by this store.
  const bool isFault = info->si_code > 0 && info->si_code != BUS_MCEERR_AO;
  if (isFault && resume != nullptr) siglongjmp(*resume, 1);
  if (previous.sa_handler == SIG_IGN && !isFault) return;
  if (previous.sa_handler == SIG_DFL || previous.sa_handler == SIG_IGN) {
    std::signal(signal, SIG_DFL);
    raise(signal);
  } else if ((previous.sa_flags & SA_SIGINFO) != 0) {
    previous.sa_sigaction(signal, info, context);
  } else {
    previous.sa_handler(signal);
  }
}

}  // namespace

void guardStores() {
  static std::mutex mutex;
  static bool isInstalled = false;
  std::lock_guard<std::mutex> lock(mutex);
  if (isInstalled) return;
  isInstalled = true;
  // Node.js unloads an addon with the last worker that uses it, but the handler must stay valid.
  Dl_info addon{};
  if (dladdr(reinterpret_cast<void*>(&onBusError), &addon) != 0) dlopen(addon.dli_fname, RTLD_LAZY | RTLD_NOLOAD | RTLD_NODELETE);
  struct sigaction action {};
  action.sa_sigaction = onBusError;
  // With SA_NODEFER the jump need not restore the signal mask, whose saving would cost each store a system call.
  action.sa_flags = SA_SIGINFO | SA_NODEFER | SA_RESTART;
  sigaction(SIGBUS, &action, &previous);
}

int storeDurably(uint8_t* target, const uint8_t* source, size_t size) {
  sigjmp_buf here;
  if (sigsetjmp(here, 0) != 0) {
    resume = nullptr;
    return EIO;
  }
  resume = &here;
  std::atomic_signal_fence(std::memory_order_seq_cst);
  persistCopy(target, source, size);
  persistFence();
  std::atomic_signal_fence(std::memory_order_seq_cst);
  resume = nullptr;
  return 0;
}

}  // namespace synod
