// For LD_PRELOAD, by dev/check/test-compare: each thread that sends datagrams uses 15 % more processor time than it would.
// The time is burnt on the way of the records, where a real regression would spend it.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdint.h>
#include <sys/socket.h>
#include <time.h>

#define PERCENT 15

// Reading a thread's processor time is a system call. Done for each datagram, it would add to the 15 %.
#define EVERY_NS 200000

static ssize_t (*next_sendmsg)(int, const struct msghdr *, int);
static __thread int64_t burnt, last;

__attribute__((constructor)) static void find_sendmsg(void) { next_sendmsg = dlsym(RTLD_NEXT, "sendmsg"); }

static int64_t now(clockid_t clock) {
  struct timespec time;
  clock_gettime(clock, &time);
  return time.tv_sec * INT64_C(1000000000) + time.tv_nsec;
}

ssize_t sendmsg(int socket, const struct msghdr *message, int flags) {
  if (now(CLOCK_MONOTONIC) - last >= EVERY_NS) {
    int64_t begin = now(CLOCK_THREAD_CPUTIME_ID), end = begin;
    int64_t owed = (begin - burnt) * PERCENT / 100 - burnt;
    while (end - begin < owed) end = now(CLOCK_THREAD_CPUTIME_ID);
    burnt += end - begin;
    last = now(CLOCK_MONOTONIC);
  }
  return next_sendmsg(socket, message, flags);
}
