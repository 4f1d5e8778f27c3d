/* Adds up the intervals between a segment's marks (archive_age.h). */
#include "cli/backup/archive_age.h"

#include <fcntl.h>
#include <unistd.h>

enum {
    MARK_SPAN_MS = 2000,    /* A longer interval between two marks may be a step of the clock. */
    SEGMENT_SPAN_MS = 6000, /* A busy segment takes less, and need not be read to its end. */
};

static int64_t read_at(void *fd, void *bytes, size_t n, uint64_t offset)
{
    return pread(*(int *)fd, bytes, n, (off_t)offset);
}

uint64_t archive_segment_span_ms(int dir, const struct archive_file *segment, uint64_t *wall_ms)
{
    char name[ARCHIVE_NAME_BYTES];
    archive_name(segment, name);
    int fd = openat(dir, name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (fd < 0) {
        return 0;
    }
    struct archive_scan scan = {.read = read_at, .file = &fd, .segment = segment->segment};
    uint64_t end_ms = *wall_ms, span_ms = 0;
    for (uint64_t last_ms = 0; scan.why == NULL; last_ms = scan.mark.wall_ms) {
        if (archive_scan_next(&scan) != ARCHIVE_RECORD_MARK || scan.mark.wall_ms < last_ms) {
            continue;
        }
        if (last_ms != 0) {
            span_ms += scan.mark.wall_ms - last_ms < MARK_SPAN_MS ? scan.mark.wall_ms - last_ms : MARK_SPAN_MS;
            continue;
        }
        *wall_ms = scan.mark.wall_ms;
        if (end_ms - *wall_ms <= SEGMENT_SPAN_MS) {
            span_ms = end_ms - *wall_ms;
            break;
        }
    }
    buf_fini(&scan.record);
    close(fd);
    return span_ms;
}
