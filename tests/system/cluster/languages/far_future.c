// Sets the wall clock of a node 300 years ahead, so that `raise-floor` accepts a number above 2^53. The node's own
// test switch does not reach that far.
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && clock == CLOCK_REALTIME) {
        time->tv_sec += 300LL * 365 * 24 * 60 * 60;
    }
    return result;
}
