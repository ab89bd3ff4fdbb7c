// Loaded into nodes with LD_PRELOAD. It delays their syncs and sends their peer connections through relays.
//
// PRELOAD_SYNC_DELAY_FILE  a file with the additional duration of each sync, in microseconds
// PRELOAD_RELAY_PORTS      "FIRST_PEER_PORT FIRST_RELAY_PORT COUNT": two ranges of ports on the same address

#define _GNU_SOURCE
#include <errno.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

typedef unsigned long long micros;

// How soon a waiting sync notices that its delay has changed.
static const micros POLL_INTERVAL = 5000;

static micros now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000000ULL + time.tv_nsec / 1000;
}

static micros sync_delay(void) {
    const char *path = getenv("PRELOAD_SYNC_DELAY_FILE");
    FILE *file = path ? fopen(path, "re") : NULL;
    if (!file) return 0;
    micros delay;
    if (fscanf(file, "%llu", &delay) != 1) abort();
    fclose(file);
    return delay;
}

static int delayed_sync(long call, int descriptor) {
    micros start = now();
    for (;;) {
        micros delay = sync_delay(), waited = now() - start;
        if (waited >= delay) return syscall(call, descriptor);
        usleep(delay - waited < POLL_INTERVAL ? delay - waited : POLL_INTERVAL);
    }
}

int fdatasync(int descriptor) { return delayed_sync(SYS_fdatasync, descriptor); }

int fsync(int descriptor) { return delayed_sync(SYS_fsync, descriptor); }

// With SO_REUSEADDR, only a listener makes bind fail. Unlike a connection, this is invisible to the listener, and a
// starting node can still take the address.
static int has_listener(const struct sockaddr_in *address) {
    int probe = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), on = 1;
    setsockopt(probe, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    int is_taken = bind(probe, (const struct sockaddr *)address, sizeof *address) != 0;
    close(probe);
    return is_taken;
}

int connect(int descriptor, const struct sockaddr *address, socklen_t length) {
    const char *ports = getenv("PRELOAD_RELAY_PORTS");
    if (ports && address->sa_family == AF_INET) {
        int first_peer, first_relay, count;
        if (sscanf(ports, "%d %d %d", &first_peer, &first_relay, &count) != 3) abort();
        struct sockaddr_in target = *(const struct sockaddr_in *)address;
        int offset = ntohs(target.sin_port) - first_peer;
        if (offset >= 0 && offset < count) {
            // The relay would accept the connection, but followers recognize a dead leader by the refusal.
            if (!has_listener(&target)) {
                errno = ECONNREFUSED;
                return -1;
            }
            target.sin_port = htons(first_relay + offset);
            return syscall(SYS_connect, descriptor, &target, sizeof target);
        }
    }
    return syscall(SYS_connect, descriptor, address, length);
}
