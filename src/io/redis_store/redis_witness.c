/* Stores the witness, the local record of the writes that Redis has acknowledged, in a file (redis_witness.h). The file
 * has one fixed-length line for each lane (connection to Redis), so two threads never write the same bytes.
 *
 * The file is not synced, and failed writes are ignored. That is safe because an old or missing line understates what
 * Redis acknowledged: a loss may then go unnoticed, but none is reported falsely. */
#include "io/redis_store/redis_witness.h"

#include "utils/alloc.h"
#include "utils/crc32c.h"
#include "utils/settings/units.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum { WITNESS_LINE_BYTES = 256 };

struct witness_file {
    int fd;
};

static void witness_format(const struct redis_position *p, char line[WITNESS_LINE_BYTES])
{
    int n = snprintf(line, WITNESS_LINE_BYTES, "%s %s %s %" PRIu64, p->namespace_id, p->run_id, p->owner, p->writes);
    n += snprintf(line + n, (size_t)(WITNESS_LINE_BYTES - n), " %08" PRIx32, crc32c(0, line, (size_t)n));
    memset(line + n, ' ', (size_t)(WITNESS_LINE_BYTES - n));
    line[WITNESS_LINE_BYTES - 1] = '\n';
}

/* Reads the lane's line into `out`. Leaves `out` unchanged if the line is missing or damaged. */
static void witness_read(int fd, unsigned lane, struct redis_position *out)
{
    char line[WITNESS_LINE_BYTES + 1] = "", expected[WITNESS_LINE_BYTES], writes[24];
    struct redis_position p = {0};
    slice_t rest;
    if (pread(fd, line, WITNESS_LINE_BYTES, (off_t)lane * WITNESS_LINE_BYTES) != WITNESS_LINE_BYTES ||
        sscanf(line, "%47s %47s %47s %23s", p.namespace_id, p.run_id, p.owner, writes) != 4 ||
        !units_digits(slice_str(writes), &p.writes, &rest)) {
        return;
    }
    witness_format(&p, expected);
    if (memcmp(line, expected, sizeof expected) == 0) {
        *out = p;
    }
}

static void witness_save(void *ctx, unsigned lane, const struct redis_position *p)
{
    const struct witness_file *file = ctx;
    char line[WITNESS_LINE_BYTES];
    witness_format(p, line);
    ssize_t written = pwrite(file->fd, line, sizeof line, (off_t)lane * WITNESS_LINE_BYTES);
    (void)written;
}

static void witness_clear(void *ctx)
{
    const struct witness_file *file = ctx;
    int result = ftruncate(file->fd, 0);
    (void)result;
}

int redis_witness_open(const char *dir, const char *node_name, struct redis_witness *out)
{
    char path[PATH_MAX];
    *out = (struct redis_witness){0};
    snprintf(path, sizeof path, "%s/redis-%s.witness", dir, node_name);
    int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0) {
        return -errno;
    }
    struct witness_file *file = xmalloc(sizeof *file);
    file->fd = fd;
    *out = (struct redis_witness){.ctx = file, .save = witness_save, .clear = witness_clear};
    for (unsigned lane = 0; lane < REDIS_LANES; lane++) {
        witness_read(fd, lane, &out->found[lane]);
    }
    return 0;
}

void redis_witness_close(struct redis_witness *w)
{
    struct witness_file *file = w->ctx;
    if (file != NULL) {
        close(file->fd);
        free(file);
    }
    *w = (struct redis_witness){0};
}
