/* An LD_PRELOAD library that gives a fast disk the flush time of a slower one: fsync and fdatasync do their work, and
 * return no earlier than FLUSH_US microseconds after the call. Flushes of different threads overlap, as they do on a
 * network volume. A program that makes its system calls without the C library, as Go does, is not affected.
 *
 *   cc -O2 -D_GNU_SOURCE -DFLUSH_US=2000 -shared -fPIC -o slow_flush.so bench/common/slow_flush.c */
#include <errno.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#ifndef FLUSH_US
#define FLUSH_US 2000
#endif

enum { NS_PER_S = 1000000000 };

static int slow_flush(long call, int fd)
{
    struct timespec end;
    clock_gettime(CLOCK_MONOTONIC, &end);
    long long ns = end.tv_nsec + FLUSH_US * 1000LL;
    end.tv_sec += ns / NS_PER_S;
    end.tv_nsec = ns % NS_PER_S;

    int result = (int)syscall(call, fd), error = errno;

    /* The thread's timer slack would lengthen the sleep by up to 50 microseconds. */
    int slack = prctl(PR_GET_TIMERSLACK);
    prctl(PR_SET_TIMERSLACK, 1UL);
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == EINTR) {
    }
    prctl(PR_SET_TIMERSLACK, (unsigned long)slack);
    errno = error;
    return result;
}

int fsync(int fd)
{
    return slow_flush(SYS_fsync, fd);
}

int fdatasync(int fildes)
{
    return slow_flush(SYS_fdatasync, fildes);
}
