// Loaded into a broker before libc, this gives it a faulty disk. The file that SYNCS_FILE names is read for each sync, and says
// "hang", "fail", or by how many milliseconds the sync is slower. If SYNCS_PATH is set, that holds only for the files whose path
// contains it.

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int is_affected(int descriptor) {
  const char *part = getenv("SYNCS_PATH");
  if (!part) return 1;
  char link[32], path[4096] = {0};
  snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
  if (readlink(link, path, sizeof path - 1) < 0) abort();
  return strstr(path, part) != NULL;
}

static int sync_as_told(long call, int descriptor) {
  if (!is_affected(descriptor)) return syscall(call, descriptor);
  for (;;) {
    char order[16] = {0};
    int file = open(getenv("SYNCS_FILE"), O_RDONLY | O_CLOEXEC);
    if (file >= 0 && (read(file, order, sizeof order - 1) < 0 || close(file) < 0)) abort();
    if (strcmp(order, "fail") == 0) {
      errno = EIO;
      return -1;
    }
    if (strcmp(order, "hang") != 0) {
      // The delay comes last, so that the sync does not cover what is written meanwhile.
      int result = syscall(call, descriptor);
      if (result == 0 && atoi(order) > 0) usleep(1000 * atoi(order));
      return result;
    }
    usleep(20000);
  }
}

int fsync(int descriptor) { return sync_as_told(SYS_fsync, descriptor); }

int fdatasync(int descriptor) { return sync_as_told(SYS_fdatasync, descriptor); }
