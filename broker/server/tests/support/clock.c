// Loaded into a broker before libc, this sets its wall clock ahead by DAYS_AHEAD.

#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
  int result = syscall(SYS_clock_gettime, clock, time);
  if (result == 0 && clock == CLOCK_REALTIME) time->tv_sec += 86400L * atoi(getenv("DAYS_AHEAD"));
  return result;
}
