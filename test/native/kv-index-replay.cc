// Replays the calls of test/support/kv-index-scripts on the kv machine, and fails at the first reply that differs.
//
//   standard input  | KIND | log time | PAYLOAD_LENGTH | REPLY_LENGTH | payload | reply | ...
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <vector>

#include "kv/kv_machine.h"

namespace {

enum Kind : int32_t { kApply, kQuery, kReload };
using Bytes = std::vector<uint8_t>;

const synod_machine& kv = *synod::kvMachine();
int calls = 0;

void check(bool holds, const char* what) {
  if (holds) return;
  fprintf(stderr, "violated at call %d: %s\n", calls, what);
  _Exit(1);
}

// The bytes are padded only to a whole word, so that AddressSanitizer notices a read beyond a command.
Bytes take(int32_t length) {
  Bytes bytes((length + 3) & ~3);
  check(length == 0 || fread(bytes.data(), length, 1, stdin) == 1, "the input is complete");
  return bytes;
}

void reload(void* state, uint8_t* buffer) {
  std::vector<Bytes> image;
  kv.freeze(state);
  while (const int64_t length = kv.read(state, buffer)) image.emplace_back(buffer, buffer + length);
  kv.thaw(state);
  kv.restore(state, nullptr, 0);
  for (const Bytes& chunk : image) check(kv.restore(state, chunk.data(), chunk.size()) == 0, "a chunk loads");
  check(kv.restore(state, buffer, 0) == 0, "the image is whole");
}

}  // namespace

int main() {
  void* state = kv.open(0, 0);
  Bytes buffer(SYNOD_CHUNK_BYTES_MAX);
  uint8_t* reply = buffer.data() + 8;
  for (int32_t head[4]; fread(head, sizeof(head), 1, stdin) == 1; calls++) {
    const Bytes payload = take(head[2]);
    const Bytes expected = take(head[3]);
    int64_t length = 0;
    if (head[0] == kReload) {
      reload(state, buffer.data());
    } else if (head[0] == kQuery) {
      length = kv.query(state, payload.data(), head[2], head[1], reply, SYNOD_REPLY_BYTES_MAX);
    } else {
      const int32_t zero = 0;
      const double number = 1;
      const synod_commands commands{payload.data(), &zero, &head[2], &zero, &number, 1, static_cast<double>(head[1])};
      synod_replies replies{reply, 0};
      check(kv.apply(state, &commands, &replies) == 0, "a command is applied");
      length = reinterpret_cast<int32_t*>(buffer.data())[0] - 8;
    }
    check(length == head[3] && (length == 0 || memcmp(reply, expected.data(), length) == 0), "the reply is the recorded one");
  }
  kv.close(state);
  printf("%d\n", calls);
}
