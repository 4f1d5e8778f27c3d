/* LD_PRELOAD shim of the real-process tests: makes fsync and writes fail and clocks jump, when told to.
 *
 * SYNFAULT_CONTROL names a file of 72 bytes that is mapped shared; the test writes the fields below (little-endian) and the
 * next call sees them. Of files only those under SYNFAULT_UNDER are touched: logs stay whole.
 *
 *   offset  0  i32  errno of fsync and fdatasync, 0: none        offset 16  i64  milliseconds added to the wall clock
 *           4  i32  errno of write, pwrite, pwritev, fallocate           24  i64  milliseconds added to the monotonic clock
 *           8  i32  milliseconds an fsync takes longer                   32  i64  count of faults played, written here
 *          12  i32  only the first n faults, 0: all                  40  i64  milliseconds that the machine slept: the clocks that
 *                                                                             stand still meanwhile are behind by them
 *          48  i32  bytes that a socket takes at a time, 0: as many as it can; then it is full for a moment
 *          52  i32  not 0: fsync and fdatasync hang until it is 0 again
 *          56  i32  the same for pread
 *          60  i32  n: the nth pread from now and all later ones fail with EIO, 0: none
 *          64  i32  the free MiB that fstatvfs reports, 0: the real figure */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

struct control {
    volatile int32_t sync_errno, write_errno, sync_delay_ms, limit;
    volatile int64_t wall_ms, monotonic_ms, played, asleep_ms;
    volatile int32_t socket_bytes, sync_hangs, reads_hang, failing_read, free_mib;
};

static struct control none;
static struct control *control = &none;
static const char *under;

__attribute__((constructor)) static void synfault_init(void)
{
    const char *path = getenv("SYNFAULT_CONTROL");
    under = getenv("SYNFAULT_UNDER");
    int fd = path != NULL ? open(path, O_RDWR | O_CLOEXEC) : -1;
    if (fd >= 0) {
        void *map = mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
        control = map != MAP_FAILED ? map : &none;
        close(fd);
    }
}

static int is_target(int fd)
{
    char link[64], path[4096];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t n = readlink(link, path, sizeof path - 1);
    if (n <= 0 || under == NULL) {
        return 0;
    }
    path[n] = '\0';
    return strncmp(path, under, strlen(under)) == 0;
}

/* The errno to fail with, or 0. */
static int play(int fd, int32_t error)
{
    if (error == 0 || !is_target(fd)) {
        return 0;
    }
    int64_t before = __atomic_fetch_add(&control->played, 1, __ATOMIC_SEQ_CST);
    return control->limit != 0 && before >= control->limit ? 0 : error;
}

static void hang(int fd, const volatile int32_t *hangs)
{
    while (*hangs != 0 && is_target(fd)) {
        usleep(10 * 1000);
    }
}

static int sync_fault(int fd)
{
    if (control->sync_delay_ms > 0 && is_target(fd)) {
        __atomic_fetch_add(&control->played, 1, __ATOMIC_SEQ_CST);
        usleep((useconds_t)control->sync_delay_ms * 1000);
    }
    hang(fd, &control->sync_hangs);
    return play(fd, control->sync_errno);
}

static int read_fault(int fd)
{
    hang(fd, &control->reads_hang);
    if (control->failing_read > 1 && is_target(fd)) {
        control->failing_read--;
        return 0;
    }
    return play(fd, control->failing_read == 1 ? EIO : 0);
}

/* How much of n bytes a socket takes; -1: it is full, as after each short write until the reader has caught up. One thread writes to sockets. */
static ssize_t socket_takes(int fd, size_t n)
{
    static int full = -1;
    struct stat st;
    size_t most = (size_t)control->socket_bytes;
    if (most == 0 || n <= most || fstat(fd, &st) != 0 || !S_ISSOCK(st.st_mode)) {
        return (ssize_t)n;
    }
    if (full == fd) {
        full = -1;
        errno = EAGAIN;
        return -1;
    }
    full = fd;
    __atomic_fetch_add(&control->played, 1, __ATOMIC_SEQ_CST);
    return (ssize_t)most;
}

#define NEXT(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))
#define FAIL(fault, name, ...)                                                                                                  \
    do {                                                                                                                       \
        int e = (fault);                                                                                                       \
        if (e != 0) {                                                                                                          \
            errno = e;                                                                                                         \
            return -1;                                                                                                         \
        }                                                                                                                      \
        return NEXT(name)(__VA_ARGS__);                                                                                        \
    } while (0)

int fsync(int fd) { FAIL(sync_fault(fd), fsync, fd); }
int fdatasync(int fd) { FAIL(sync_fault(fd), fdatasync, fd); }

ssize_t write(int fd, const void *p, size_t n)
{
    ssize_t takes = socket_takes(fd, n);
    if (takes < 0) {
        return -1;
    }
    FAIL(play(fd, control->write_errno), write, fd, p, (size_t)takes);
}

ssize_t send(int fd, const void *p, size_t n, int flags)
{
    ssize_t takes = socket_takes(fd, n);
    return takes < 0 ? -1 : NEXT(send)(fd, p, (size_t)takes, flags);
}

ssize_t pread(int fd, void *p, size_t n, off_t at) { FAIL(read_fault(fd), pread, fd, p, n, at); }
ssize_t pread64(int fd, void *p, size_t n, off64_t at) { FAIL(read_fault(fd), pread64, fd, p, n, at); }

ssize_t pwrite(int fd, const void *p, size_t n, off_t at) { FAIL(play(fd, control->write_errno), pwrite, fd, p, n, at); }
ssize_t pwrite64(int fd, const void *p, size_t n, off64_t at) { FAIL(play(fd, control->write_errno), pwrite64, fd, p, n, at); }

ssize_t writev(int fd, const struct iovec *v, int n)
{
    size_t sum = 0;
    for (int i = 0; i < n; i++) {
        sum += v[i].iov_len;
    }
    ssize_t takes = socket_takes(fd, sum);
    if (takes < 0) {
        return -1;
    }
    if ((size_t)takes < sum) { /* of the first part that has any */
        while (v->iov_len == 0) {
            v++;
        }
        return write(fd, v->iov_base, v->iov_len < (size_t)takes ? v->iov_len : (size_t)takes);
    }
    FAIL(play(fd, control->write_errno), writev, fd, v, n);
}

ssize_t pwritev(int fd, const struct iovec *v, int n, off_t at) { FAIL(play(fd, control->write_errno), pwritev, fd, v, n, at); }

int posix_fallocate(int fd, off_t at, off_t n)
{
    int e = play(fd, control->write_errno);
    return e != 0 ? e : NEXT(posix_fallocate)(fd, at, n);
}

int clock_gettime(clockid_t id, struct timespec *t)
{
    static __typeof__(&clock_gettime) next;
    if (next == NULL) {
        next = NEXT(clock_gettime);
    }
    int r = next(id, t);
    int64_t add = id == CLOCK_REALTIME || id == CLOCK_REALTIME_COARSE ? control->wall_ms : control->monotonic_ms;
    add -= id == CLOCK_MONOTONIC || id == CLOCK_MONOTONIC_RAW || id == CLOCK_MONOTONIC_COARSE ? control->asleep_ms : 0;
    if (r == 0 && add != 0 && (id <= CLOCK_MONOTONIC || (id >= CLOCK_MONOTONIC_RAW && id <= CLOCK_BOOTTIME))) {
        int64_t ns = (int64_t)t->tv_sec * 1000000000 + t->tv_nsec + add * 1000000;
        t->tv_sec = (time_t)(ns / 1000000000);
        t->tv_nsec = (long)(ns % 1000000000);
    }
    return r;
}

/* The caller computed the deadline from a shifted clock, but the kernel's is not shifted. Without this, a wait would
 * last longer by the whole shift. Only the size of the deadline shows which clock it belongs to. */
int pthread_cond_timedwait(pthread_cond_t *restrict cond, pthread_mutex_t *restrict mutex, const struct timespec *restrict until)
{
    int is_wall = until->tv_sec > 1000000000;
    int64_t shift_ms = is_wall ? control->wall_ms : control->monotonic_ms - control->asleep_ms;
    int64_t ns = (int64_t)until->tv_sec * 1000000000 + until->tv_nsec - shift_ms * 1000000;
    struct timespec real = {.tv_sec = (time_t)(ns / 1000000000), .tv_nsec = (long)(ns % 1000000000)};
    return NEXT(pthread_cond_clockwait)(cond, mutex, is_wall ? CLOCK_REALTIME : CLOCK_MONOTONIC, ns > 0 ? &real : &(struct timespec){0});
}

int gettimeofday(struct timeval *restrict tv, void *restrict zone)
{
    (void)zone;
    struct timespec t;
    int r = clock_gettime(CLOCK_REALTIME, &t);
    tv->tv_sec = t.tv_sec;
    tv->tv_usec = t.tv_nsec / 1000;
    return r;
}

int fstatvfs64(int fd, struct statvfs64 *disk)
{
    int (*real)(int, struct statvfs64 *) = dlsym(RTLD_NEXT, "fstatvfs64");
    int result = real(fd, disk);
    if (result == 0 && control->free_mib != 0 && is_target(fd)) {
        disk->f_bavail = ((uint64_t)control->free_mib << 20) / disk->f_frsize;
    }
    return result;
}
