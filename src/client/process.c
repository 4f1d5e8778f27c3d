/* Detects forks with a page that the kernel clears in every child (process.h). The process ID costs a system call, and
 * can repeat in a grandchild or in a new PID namespace, so it serves only where the kernel has no such page. */
#include "client/process.h"

#include "utils/alloc.h"
#include "utils/assert.h"

#include <pthread.h>
#include <sched.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

/* The inode of each descriptor that is one of our sockets, and 0 for the others. */
struct sockets {
    size_t count;
    ino_t inodes[];
};

/* An identity is a generation above a process ID. Its generation is 0 while a thread sets the process up. */
static uint64_t identity_without_page, *identity = &identity_without_page;
static bool is_wiped_on_fork;
static uint64_t generation; /* A child inherits this, so its own is greater than those of its ancestors. */
static pthread_mutex_t mutex;
static struct sockets *sockets; /* The mutex guards it, but a child must find it intact at any moment. */

static ino_t socket_inode(int fd)
{
    struct stat status;
    return fstat(fd, &status) == 0 && S_ISSOCK(status.st_mode) ? status.st_ino : 0;
}

static void close_inherited_sockets(void)
{
    for (size_t fd = 0; sockets != NULL && fd < sockets->count; fd++) {
        /* The application may have closed the descriptor since the fork, and reused its number. */
        if (sockets->inodes[fd] != 0 && sockets->inodes[fd] == socket_inode((int)fd)) {
            close((int)fd);
        }
        sockets->inodes[fd] = 0;
    }
}

uint64_t process_identity(void)
{
    uint64_t seen = __atomic_load_n(identity, __ATOMIC_ACQUIRE);
    if (is_wiped_on_fork && seen >> 32 != 0) {
        return seen;
    }
    for (uint32_t pid = (uint32_t)getpid();; sched_yield()) {
        seen = __atomic_load_n(identity, __ATOMIC_ACQUIRE);
        if ((uint32_t)seen == pid && seen != pid) {
            return seen;
        }
        if (seen != pid && __atomic_compare_exchange_n(identity, &seen, pid, 0, __ATOMIC_ACQUIRE, __ATOMIC_RELAXED)) {
            pthread_mutex_init(&mutex, NULL);
            close_inherited_sockets();
            seen = ++generation << 32 | pid;
            __atomic_store_n(identity, seen, __ATOMIC_RELEASE);
            return seen;
        }
    }
}

void process_lock(void)
{
    process_identity();
    pthread_mutex_lock(&mutex);
}

void process_unlock(void)
{
    pthread_mutex_unlock(&mutex);
}

static void begin_child(void)
{
    *identity = 0;
    process_identity();
}

/* The handlers are for a child that never calls the library. Its copies would hide the parent's death from the nodes.
 */
__attribute__((constructor(101))) static void watch_forks(void)
{
    void *page = mmap(NULL, sizeof *identity, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (page != MAP_FAILED) {
        /* An emulator that ignores all advice also accepts an invalid one. */
        is_wiped_on_fork = madvise(page, 1, MADV_WIPEONFORK) == 0 && madvise(page, 1, -1) != 0;
        identity = page;
    }
    int error = pthread_atfork(process_lock, process_unlock, begin_child);
    syn_assert(error == 0);
}

static void grow_sockets(size_t count)
{
    struct sockets *old = sockets, *grown = xcalloc(1, sizeof *grown + count * sizeof *grown->inodes);
    grown->count = count;
    for (size_t fd = 0; old != NULL && fd < old->count; fd++) {
        grown->inodes[fd] = old->inodes[fd];
    }
    __atomic_store_n(&sockets, grown, __ATOMIC_SEQ_CST);
    free(old);
}

int process_open_socket(int family)
{
    process_lock();
    int fd = socket(family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd >= 0) {
        if (sockets == NULL || sockets->count <= (size_t)fd) {
            grow_sockets(2 * (size_t)fd + 1);
        }
        sockets->inodes[fd] = socket_inode(fd);
    }
    process_unlock();
    return fd;
}

void process_close_socket(int fd)
{
    process_lock();
    if (sockets->inodes[fd] != 0) {
        shutdown(fd, SHUT_RDWR);
        close(fd);
        sockets->inodes[fd] = 0;
    }
    process_unlock();
}
