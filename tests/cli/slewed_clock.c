/* With LD_PRELOAD, CLOCK_MONOTONIC runs a twelfth faster in one process, as at the default limit of chrony. */
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define SECOND 1000000000LL

static long long start;

__attribute__((constructor)) static void read_start(void) {
    struct timespec time;
    syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &time);
    start = time.tv_sec * SECOND + time.tv_nsec;
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && clock == CLOCK_MONOTONIC && start != 0) {
        long long now = time->tv_sec * SECOND + time->tv_nsec;
        now += (now - start) / 12;
        time->tv_sec = now / SECOND;
        time->tv_nsec = now % SECOND;
    }
    return result;
}
