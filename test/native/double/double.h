// A fake disk under the addon, which records system calls, fails them on demand, and holds writes back.
//
//   addon ── open, pwrite, fdatasync, rename, mmap, io_uring … ──▶ __wrap_* ──▶ trace, faults, holds ──▶ the real calls
//
// The addon's sources are linked unchanged, with --wrap. A call is named after its system call and the kind of file,
// such as "pwrite:seg". A write to the first block of a segment is "pwrite:header".
#pragma once
#include <condition_variable>
#include <cstdint>
#include <map>
#include <mutex>
#include <string>
#include <vector>

namespace medium {

// A write event records the request. "written" and "synced" record that the call `id` returned. A store is durable at
// the next fence.
struct Event {
  std::string kind;
  int id = 0;
  std::string file;
  std::string other;
  int64_t offset = 0;
  bool isSync = false;
  std::vector<uint8_t> bytes;
};

struct Fault {
  int nth = 0;
  int error = 0;
};

struct OpenFile {
  std::string path;
  bool isSync = false;
};

class Medium {
 public:
  static Medium& instance();

  std::mutex mutex;
  std::condition_variable released;

  // Descriptors and mappings of the files that the log opened.
  std::map<int, OpenFile> files;
  std::map<uint8_t*, std::string> maps;

  bool isRecording = false;
  std::vector<Event> trace;
  int nextId = 1;

  std::map<std::string, Fault> faults;
  std::map<std::string, int> calls;

  // Selects the writes whose completion is withheld: all from now on, or only the nth.
  bool holdsAll = false;
  int holdIn = 0;
  std::vector<int> held;

  // 'real', 'refused', 'fake', or 'old', which imitates Linux 5.4 and supports neither reads nor writes.
  std::string uringMode = "real";

  // The caller of the following methods holds the mutex. This one counts a call, and returns its injected errno, -1 for
  // a partial write, or 0.
  int faultOf(const std::string& call);
  void record(Event event);
  bool mustHold();
  bool isHeld(int id) const;

  void letGo(int id);
};

// "seg", "header", "spare", "fill", "dir" or "other".
std::string kindOf(const std::string& path, int64_t offset = -1);
std::string nameOf(const std::string& path);

// Returns true if the descriptor is an emulated io_uring.
bool isFakeUring(int fd);
void* mapFakeUring(int fd, int64_t offset);
void forgetFakeUring(int fd);
// Wakes the emulated rings after held writes were released.
void wakeFakeUrings();

}  // namespace medium
