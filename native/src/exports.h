// Helpers for the functions that the addon exports to JavaScript: reading arguments, and finding the shared memory that
// the calling isolate has registered.
#pragma once
#include <cstdint>
#include <napi.h>
#include <string>

#include "regions.h"

namespace synod {

inline Regions& regions(const Napi::CallbackInfo& info) { return *info.Env().GetInstanceData<Regions>(); }

inline int32_t intAt(const Napi::CallbackInfo& info, size_t i) {
  int32_t value = 0;
  napi_get_value_int32(info.Env(), info[i], &value);
  return value;
}

inline double numberAt(const Napi::CallbackInfo& info, size_t i) {
  double value = 0;
  napi_get_value_double(info.Env(), info[i], &value);
  return value;
}

inline bool boolAt(const Napi::CallbackInfo& info, size_t i) {
  bool value = false;
  napi_get_value_bool(info.Env(), info[i], &value);
  return value;
}

// Reads a string argument. Unlike `ToString`, this also works while the calling worker is being terminated, so a file
// path is never mistakenly read as empty.
inline std::string stringAt(const Napi::CallbackInfo& info, size_t i) { return info[i].As<Napi::String>().Utf8Value(); }

inline Napi::Value number(const Napi::CallbackInfo& info, double value) { return Napi::Number::New(info.Env(), value); }

inline int32_t* wordAt(const Napi::CallbackInfo& info, size_t region, size_t index) {
  return reinterpret_cast<int32_t*>(regions(info).at(intAt(info, region), 4.0 * intAt(info, index), 4));
}

// Each of these functions adds one group of native functions to the addon's `exports` object.
void exportLog(Napi::Env env, Napi::Object exports);
void exportLinks(Napi::Env env, Napi::Object exports);
void exportFabric(Napi::Env env, Napi::Object exports);
void exportMachines(Napi::Env env, Napi::Object exports);

}  // namespace synod
