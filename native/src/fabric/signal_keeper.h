// Undoes the changes that libfabric and its dependencies make to the process's signal handlers while a SignalKeeper
// exists. Some install handlers when they are loaded, and the shm provider, which efa also uses, does so with its first
// endpoint. They would replace the application's handlers and V8's handler for WebAssembly traps.
#pragma once
#include <csignal>
#include <cstring>
#include <dlfcn.h>

namespace synod {

class SignalKeeper {
 public:
  SignalKeeper() {
    for (int signal = 1; signal < kSignals; signal++) sigaction(signal, nullptr, &before_[signal]);
  }

  // The application may install a handler on another thread meanwhile, so only the libraries' handlers are removed.
  ~SignalKeeper() {
    for (int signal = 1; signal < kSignals; signal++) {
      struct sigaction now {};
      if (sigaction(signal, nullptr, &now) != 0 || now.sa_handler == before_[signal].sa_handler) continue;
      if (isInFabricLibrary(reinterpret_cast<void*>(now.sa_handler))) sigaction(signal, &before_[signal], nullptr);
    }
  }

 private:
  static constexpr int kSignals = 32;

  static bool isInFabricLibrary(void* function) {
    static constexpr const char* kNames[] = {"libfabric", "-fi.so", "libinfinipath", "libpsm", "libucs"};
    Dl_info found{};
    if (dladdr(function, &found) == 0 || found.dli_fname == nullptr) return false;
    for (const char* name : kNames) {
      if (strstr(found.dli_fname, name) != nullptr) return true;
    }
    return false;
  }

  struct sigaction before_[kSignals] = {};
};

}  // namespace synod
