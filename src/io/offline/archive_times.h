/* Maps between times and an archive's marks, whose clock may have been set in either direction
 * (docs/internals/archive.md, "Time"). */
#ifndef SYN_IO_OFFLINE_ARCHIVE_TIMES_H
#define SYN_IO_OFFLINE_ARCHIVE_TIMES_H

#include "io/offline/archive_reader.h"

/* The times of the marks that have been read. The owner zeroes it, and finally frees `sorted`. */
struct archive_times {
    uint64_t *sorted;
    uint32_t count, cap;
    uint64_t last_identity, last_ms;
};

/* Adds the next mark, and returns the time that names it: its own, or the next one that no earlier mark has. */
uint64_t archive_times_add(struct archive_times *t, const struct archive_mark *mark);

/* The mark that a time stands for. */
struct archive_target {
    struct archive_mark mark;
    uint64_t segment;
    uint64_t time_ms;  /* The time that names the mark, or 0 if there is no such mark. */
    uint64_t other_ms; /* The time of another candidate if the clock showed the wanted time twice, or 0. */
};

/* Finds the mark that `until_ms` names, or else the one after which the clock passed that time. */
void archive_find_target(const char *dir, uint64_t until_ms, struct archive_target *target);

/* Returns true if the step's mark is the target. */
bool archive_is_target(const struct archive_target *target, const struct archive_step *step);

#endif
