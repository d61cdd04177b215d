/* A preloaded library that delays every read of a log segment by a millisecond, as a network volume would. */
#define _GNU_SOURCE
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t pread(int fd, void* target, size_t size, off_t offset) {
  char link[32], path[4096];
  snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  const ssize_t length = readlink(link, path, sizeof path);
  if (length > 4 && memcmp(path + length - 4, ".seg", 4) == 0) usleep(1000);
  return syscall(SYS_pread64, fd, target, size, offset);
}

ssize_t pread64(int fd, void* target, size_t size, off64_t offset) { return pread(fd, target, size, offset); }
