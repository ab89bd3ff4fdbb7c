// Records each call that changes or syncs a path in PARENT/recorded, if the file PARENT/steps exists.
// A record has four 64-bit numbers (kind, offset or size, length of the path, length of the data), the path and the data.
#define _GNU_SOURCE
#undef _FORTIFY_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

enum kind { CREATE_FILE, CREATE_DIR, WRITE, RESIZE, SYNC, RENAME, DELETE };

static const char ROOT[] = "/recorded";

// Held during a call and its record, so that the records have the order of the calls.
static pthread_mutex_t order = PTHREAD_MUTEX_INITIALIZER;

struct call {
    char path[PATH_MAX];
    // The part of the path after ROOT.
    const char *inner;
    // The file of the records, or -1.
    int steps;
};

// `fd` and `name` identify a file as in openat. Without a name, the file is `fd` itself.
static void find(struct call *call, int fd, const char *name) {
    char text[PATH_MAX] = "";
    if (name && name[0] == '/') {
        snprintf(call->path, PATH_MAX, "%s", name);
    } else {
        char link[64];
        snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
        readlink(link, text, PATH_MAX - 1);
        snprintf(call->path, PATH_MAX, "%s%s%s", text, name ? "/" : "", name ? name : "");
    }
    call->steps = -1;
    const char *root = strstr(call->path, ROOT);
    if (!root || strstr(root, " (deleted)")) return;
    call->inner = root + strlen(ROOT);
    snprintf(text, PATH_MAX, "%.*s/steps", (int)(root - call->path), call->path);
    call->steps = syscall(SYS_openat, AT_FDCWD, text, O_WRONLY | O_APPEND | O_CLOEXEC);
}

static void lock(struct call *call) {
    if (call->steps >= 0) pthread_mutex_lock(&order);
}

static void begin(struct call *call, int fd, const char *name) {
    find(call, fd, name);
    lock(call);
}

static long end(struct call *call, long result, enum kind kind, uint64_t number, const void *data, size_t bytes) {
    if (call->steps < 0) return result;
    int error = errno;
    if (result >= 0) {
        uint64_t head[] = {kind, number, strlen(call->inner), bytes};
        struct iovec parts[] = {{head, sizeof head}, {(void *)call->inner, head[2]}, {(void *)data, bytes}};
        if (writev(call->steps, parts, 3) != (ssize_t)(sizeof head + head[2] + bytes)) abort();
    }
    close(call->steps);
    pthread_mutex_unlock(&order);
    errno = error;
    return result;
}

int open64(const char *path, int flags, ...) {
    if (!(flags & O_CREAT)) return syscall(SYS_openat, AT_FDCWD, path, flags, 0600);
    va_list rest;
    va_start(rest, flags);
    int mode = va_arg(rest, int);
    va_end(rest);
    struct call call;
    begin(&call, AT_FDCWD, path);
    int exists = access(path, F_OK) == 0;
    if (exists && !(flags & O_TRUNC)) {
        end(&call, -1, CREATE_FILE, 0, NULL, 0);
        return syscall(SYS_openat, AT_FDCWD, path, flags, mode);
    }
    return end(&call, syscall(SYS_openat, AT_FDCWD, path, flags, mode), exists ? RESIZE : CREATE_FILE, 0, NULL, 0);
}

int mkdir(const char *path, mode_t mode) {
    struct call call;
    begin(&call, AT_FDCWD, path);
    return end(&call, syscall(SYS_mkdirat, AT_FDCWD, path, mode), CREATE_DIR, 0, NULL, 0);
}

ssize_t write(int fd, const void *data, size_t bytes) {
    struct call call;
    begin(&call, fd, NULL);
    off64_t at = call.steps < 0 ? 0 : lseek64(fd, 0, SEEK_CUR);
    long written = syscall(SYS_write, fd, data, bytes);
    return end(&call, written, WRITE, at, data, written);
}

ssize_t pwrite64(int fd, const void *data, size_t bytes, off64_t at) {
    struct call call;
    begin(&call, fd, NULL);
    long written = syscall(SYS_pwrite64, fd, data, bytes, at);
    return end(&call, written, WRITE, at, data, written);
}

int ftruncate64(int fd, off64_t size) {
    struct call call;
    begin(&call, fd, NULL);
    return end(&call, syscall(SYS_ftruncate, fd, size), RESIZE, size, NULL, 0);
}

// The tests simulate the disk, so nothing is synced. A recorded sync takes a moment, in which other threads can write.
int fsync(int fd) {
    struct call call;
    find(&call, fd, NULL);
    if (call.steps >= 0) usleep(2000);
    lock(&call);
    return end(&call, 0, SYNC, 0, NULL, 0);
}

int fdatasync(int fd) { return fsync(fd); }

int rename(const char *from, const char *to) {
    struct call call;
    begin(&call, AT_FDCWD, from);
    const char *name = basename(to);
    return end(&call, syscall(SYS_renameat2, AT_FDCWD, from, AT_FDCWD, to, 0), RENAME, 0, name, strlen(name));
}

int unlinkat(int fd, const char *name, int flags) {
    struct call call;
    begin(&call, fd, name);
    return end(&call, syscall(SYS_unlinkat, fd, name, flags), DELETE, 0, NULL, 0);
}

int unlink(const char *path) { return unlinkat(AT_FDCWD, path, 0); }

int rmdir(const char *path) { return unlinkat(AT_FDCWD, path, AT_REMOVEDIR); }
