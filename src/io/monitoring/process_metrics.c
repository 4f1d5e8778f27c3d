/* Samples the process's resource usage and the round-trip times of its links for /metrics. It does so every few
 * seconds, because metrics are rarely scraped more often.
 *
 * /proc is read on a libuv worker thread, because counting the descriptors of ten thousand connections is slow. */
#include "io/memory/allocator.h"
#include "io/security/certs.h"
#include "io/shell.h"
#include "utils/alloc.h"
#include "utils/assert.h"
#include "utils/metrics.h"

#include <dirent.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

enum { MEASURE_MS = 5000 };

struct metrics_sample {
    uv_work_t work;
    struct shell *shell;
    struct metrics_process process;
};

static uint64_t count_fds(void)
{
    /* ThreadSanitizer does not see opendir() create a descriptor, and would take it for an earlier socket. */
    int fd = open("/proc/self/fd", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) {
        return 0;
    }
    DIR *d = fdopendir(fd);
    if (d == NULL) {
        close(fd);
        return 0;
    }
    uint64_t n = 0;
    while (readdir(d) != NULL) {
        n++;
    }
    closedir(d);
    return n > 3 ? n - 3 : 0; /* excludes ".", ".." and the descriptor of d */
}

static void on_measure(uv_work_t *w)
{
    struct metrics_process *p = &((struct metrics_sample *)w->data)->process;
    struct rusage used;
    struct rlimit files;
    unsigned long long pages = 0, resident = 0;
    FILE *f = fopen("/proc/self/statm", "re");
    if (f != NULL && fscanf(f, "%llu %llu", &pages, &resident) == 2) {
        p->virtual_bytes = pages * (uint64_t)sysconf(_SC_PAGESIZE);
        p->resident_bytes = resident * (uint64_t)sysconf(_SC_PAGESIZE);
    }
    if (f != NULL) {
        fclose(f);
    }
    if (getrusage(RUSAGE_SELF, &used) == 0) {
        p->system_cpu_us = (uint64_t)used.ru_stime.tv_sec * 1000000 + (uint64_t)used.ru_stime.tv_usec;
        p->cpu_us = p->system_cpu_us + (uint64_t)used.ru_utime.tv_sec * 1000000 + (uint64_t)used.ru_utime.tv_usec;
    }
    p->allocated_bytes = allocator_allocated_bytes();
    p->max_fds = getrlimit(RLIMIT_NOFILE, &files) == 0 ? files.rlim_cur : 0;
    p->open_fds = count_fds();
}

static void on_measured(uv_work_t *w, int status)
{
    struct metrics_sample *m = w->data;
    if (status == 0) {
        const struct certs *c = m->shell->certs;
        if (c != NULL) {
            m->process.certificate_until_s = (uint64_t)certs_first_to_expire(c, TLS_PART_LEAF)->not_after_s;
            m->process.intermediate_until_s = (uint64_t)certs_first_to_expire(c, TLS_PART_INTERMEDIATE)->not_after_s;
            m->process.ca_until_s = (uint64_t)certs_first_to_expire(c, TLS_PART_CA)->not_after_s;
        }
        node_measured(m->shell->node, &m->process);
    }
    free(m);
}

static void measure_links(struct shell *s)
{
    for (struct map_node *m = map_first(&s->links); m != NULL; m = map_next(&s->links, m)) {
        const struct peer_link *l = CONTAINER_OF(m, struct peer_link, by_id);
        struct tcp_info info = {0};
        socklen_t len = sizeof info;
        uv_os_fd_t fd;
        if (uv_fileno((const uv_handle_t *)&l->tcp, &fd) == 0 &&
            getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) == 0) {
            node_link_measured(s->node, l->id, info.tcpi_rtt);
        }
    }
}

void shell_sample_metrics(struct shell *s)
{
    uint64_t now = s->poll_ms;
    if (s->measured_ms != 0 && now - s->measured_ms < MEASURE_MS) {
        return;
    }
    s->measured_ms = now;
    measure_links(s);
    struct metrics_sample *m = xcalloc(1, sizeof *m);
    m->work.data = m;
    m->shell = s;
    int rc = uv_queue_work(&s->loop, &m->work, on_measure, on_measured);
    syn_assert(rc == 0);
}
