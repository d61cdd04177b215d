// The addon's exports for write-ahead logs: probing which I/O modes a directory supports, and operating on a log by its
// handle.
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <fcntl.h>
#include <napi.h>
#include <set>
#include <sys/mman.h>
#include <unistd.h>

#include "exports.h"
#include "log/image_flush.h"
#include "log/persist.h"
#include "log_registry.h"

namespace synod {
namespace {

bool takesDirectWrites(const std::string& path) {
  const int fd = open(path.c_str(), O_RDWR | O_DIRECT | O_CLOEXEC);
  if (fd < 0) return false;
  void* block = nullptr;
  bool takes = false;
  if (posix_memalign(&block, kBlockBytes, kBlockBytes) == 0) {
    memset(block, 0, kBlockBytes);
    // A write that fails only for lack of disk space still shows that the file system supports direct I/O.
    takes = pwrite(fd, block, kBlockBytes, 0) == kBlockBytes || errno == ENOSPC || errno == EDQUOT;
    free(block);
  }
  close(fd);
  return takes;
}

// True if the file is on persistent memory. The test is a mapping with MAP_SYNC, the only reliable one: libraries can
// be configured to report persistent memory where there is none.
bool takesSyncedStores(int fd) {
  if (ftruncate(fd, kSegmentBytes) != 0) return false;
  SegmentFile file;
  file.fd = fd;
  if (mapSegmentFile(&file, false) != 0) return false;
  munmap(file.map, static_cast<size_t>(kSegmentBytes));
  return true;
}

Napi::Value ProbePath(const Napi::CallbackInfo& info) {
  const std::string path = stringAt(info, 0);
  Napi::Object result = Napi::Object::New(info.Env());
  const std::string probe = path + "/probe.tmp";
  const int fd = open(probe.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0644);
  const bool isVolatile = fd >= 0 && isVolatileFile(fd);
  const bool takesStores = fd >= 0 && !isVolatile && takesSyncedStores(fd);
  if (fd >= 0) close(fd);
  result.Set("direct", !isVolatile && takesDirectWrites(probe));
  result.Set("dax", takesStores && persistMeans() != nullptr);
  result.Set("volatile", isVolatile);
  result.Set("locks", DirectoryLock(path).isKnown());
  unlink(probe.c_str());
  return result;
}

Napi::Value LogOpen(const Napi::CallbackInfo& info) {
  const std::string directory = stringAt(info, 0);
  const std::string name = stringAt(info, 1);
  const LogMode mode = name == "dax" ? LogMode::dax : name == "direct" ? LogMode::direct : LogMode::buffered;
  if (mode == LogMode::dax && persistMeans() == nullptr) return number(info, -EOPNOTSUPP);
  return number(info, LogRegistry::instance().open(directory, mode, boolAt(info, 2)));
}

Napi::Value LogMeans(const Napi::CallbackInfo& info) {
  auto log = LogRegistry::instance().find(intAt(info, 0));
  return Napi::String::New(info.Env(), log ? log->means() : "");
}

Napi::Value LogAttach(const Napi::CallbackInfo& info) {
  auto log = LogRegistry::instance().find(intAt(info, 0));
  uint8_t* bytes = regions(info).at(intAt(info, 2), 0, static_cast<double>(kSegmentBytes));
  if (!log || bytes == nullptr) return number(info, -EINVAL);
  return number(info, log->attachChunk(intAt(info, 1), bytes));
}

Napi::Value LogBind(const Napi::CallbackInfo& info) {
  auto log = LogRegistry::instance().find(intAt(info, 0));
  int32_t* durable = wordAt(info, 1, 2);
  int32_t* error = wordAt(info, 1, 3);
  int32_t* doorbell = wordAt(info, 1, 4);
  if (!log || durable == nullptr || error == nullptr || doorbell == nullptr) return number(info, -EINVAL);
  log->bind(durable, error, doorbell);
  return number(info, 0);
}

Napi::Value LogOpenSegment(const Napi::CallbackInfo& info) {
  auto log = LogRegistry::instance().find(intAt(info, 0));
  if (!log || !info[2].IsTypedArray()) return number(info, -EINVAL);
  Napi::Uint8Array header = info[2].As<Napi::Uint8Array>();
  if (header.ByteLength() < static_cast<size_t>(kBlockBytes)) return number(info, -EINVAL);
  const auto base = static_cast<int64_t>(numberAt(info, 1));
  if (!info[3].IsNumber()) return number(info, log->openSegment(base, header.Data()));
  int64_t bytes = intAt(info, 3);
  const int result = log->openSegment(base, header.Data(), &bytes);
  return number(info, result < 0 ? result : static_cast<double>(bytes));
}

Napi::Value LogGrow(const Napi::CallbackInfo& info) {
  auto log = LogRegistry::instance().find(intAt(info, 0));
  if (!log) return number(info, -EINVAL);
  return number(info, log->grow(static_cast<int64_t>(numberAt(info, 1)), intAt(info, 2)));
}

// Opens a log segment in the background. Returns 0 once the segment is open, -EAGAIN if the caller should call again
// later, or another -errno.
Napi::Value LogOpenAhead(const Napi::CallbackInfo& info) {
  auto log = LogRegistry::instance().find(intAt(info, 0));
  if (!log || !info[2].IsTypedArray()) return number(info, -EINVAL);
  Napi::Uint8Array header = info[2].As<Napi::Uint8Array>();
  if (header.ByteLength() < static_cast<size_t>(kBlockBytes)) return number(info, -EINVAL);
  return number(info, log->openAhead(static_cast<int64_t>(numberAt(info, 1)), header.Data()));
}

void LogRetire(const Napi::CallbackInfo& info) {
  auto log = LogRegistry::instance().find(intAt(info, 0));
  if (log) log->retireSegment(static_cast<int64_t>(numberAt(info, 1)));
}

Napi::Value LogSubmit(const Napi::CallbackInfo& info) {
  auto log = LogRegistry::instance().find(intAt(info, 0));
  if (!log) return number(info, -EBADF);
  const int64_t segment = intAt(info, 4);
  return number(info, log->submit(intAt(info, 1), intAt(info, 2), intAt(info, 3), segment, boolAt(info, 5)));
}

// logRead(log, position, target, offset, size) reads exactly these bytes. With a sixth argument, `waits`, it reads a
// block (Log::readBlock).
Napi::Value LogRead(const Napi::CallbackInfo& info) {
  auto log = LogRegistry::instance().find(intAt(info, 0));
  if (!log || !info[2].IsTypedArray()) return number(info, -EINVAL);
  Napi::Uint8Array target = info[2].As<Napi::Uint8Array>();
  const double offset = numberAt(info, 3);
  const double size = numberAt(info, 4);
  if (offset < 0 || size < 0 || offset + size > static_cast<double>(target.ByteLength())) return number(info, -EINVAL);
  const auto position = static_cast<int64_t>(numberAt(info, 1));
  uint8_t* bytes = target.Data() + static_cast<size_t>(offset);
  if (!info[5].IsBoolean()) return number(info, log->read(position, bytes, static_cast<int64_t>(size)));
  return number(info, static_cast<double>(log->readBlock(position, bytes, static_cast<int64_t>(size), boolAt(info, 5))));
}

void LogClose(const Napi::CallbackInfo& info) { LogRegistry::instance().close(intAt(info, 0)); }

void LogCloseDirectory(const Napi::CallbackInfo& info) { LogRegistry::instance().closeDirectory(stringAt(info, 0)); }

// The directories whose logs are closed when this thread ends. Its own worker threads have ended by then, and the
// logs' buffers are not freed yet.
thread_local std::set<std::string> closedAtExit;

void closeAtExit(void*) {
  for (const std::string& directory : closedAtExit) LogRegistry::instance().closeDirectory(directory);
  closedAtExit.clear();
}

void LogCloseAtExit(const Napi::CallbackInfo& info) {
  const bool wasEmpty = closedAtExit.empty();
  if (boolAt(info, 1)) closedAtExit.insert(stringAt(info, 0));
  else closedAtExit.erase(stringAt(info, 0));
  if (wasEmpty == closedAtExit.empty()) return;
  if (wasEmpty) napi_add_env_cleanup_hook(info.Env(), closeAtExit, &closedAtExit);
  else napi_remove_env_cleanup_hook(info.Env(), closeAtExit, &closedAtExit);
}

Napi::Value ImageBegin(const Napi::CallbackInfo& info) {
  const std::string path = stringAt(info, 0);
  return number(info, -beginImage(path.c_str(), static_cast<int64_t>(numberAt(info, 1)), static_cast<int64_t>(numberAt(info, 2))));
}

Napi::Value ImageFlush(const Napi::CallbackInfo& info) {
  const std::string path = stringAt(info, 0);
  const int64_t from = static_cast<int64_t>(numberAt(info, 1));
  const int64_t end = static_cast<int64_t>(numberAt(info, 2));
  return number(info, -flushImage(path.c_str(), from, end, boolAt(info, 3)));
}

}  // namespace

void exportLog(Napi::Env env, Napi::Object exports) {
  exports.Set("probePath", Napi::Function::New(env, ProbePath));
  exports.Set("logOpen", Napi::Function::New(env, LogOpen));
  exports.Set("logAttach", Napi::Function::New(env, LogAttach));
  exports.Set("logBind", Napi::Function::New(env, LogBind));
  exports.Set("logOpenSegment", Napi::Function::New(env, LogOpenSegment));
  exports.Set("logOpenAhead", Napi::Function::New(env, LogOpenAhead));
  exports.Set("logGrow", Napi::Function::New(env, LogGrow));
  exports.Set("logRetire", Napi::Function::New(env, LogRetire));
  exports.Set("logMeans", Napi::Function::New(env, LogMeans));
  exports.Set("logSubmit", Napi::Function::New(env, LogSubmit));
  exports.Set("logRead", Napi::Function::New(env, LogRead));
  exports.Set("imageBegin", Napi::Function::New(env, ImageBegin));
  exports.Set("imageFlush", Napi::Function::New(env, ImageFlush));
  exports.Set("logClose", Napi::Function::New(env, LogClose));
  exports.Set("logCloseAtExit", Napi::Function::New(env, LogCloseAtExit));
  exports.Set("logCloseDirectory", Napi::Function::New(env, LogCloseDirectory));
}

}  // namespace synod
