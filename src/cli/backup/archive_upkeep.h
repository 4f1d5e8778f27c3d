/* Checks an archive's finished files, and applies its retention and size cap (docs/internals/archive.md, "Health"). */
#ifndef SYN_CLI_BACKUP_ARCHIVE_UPKEEP_H
#define SYN_CLI_BACKUP_ARCHIVE_UPKEEP_H

#include "cli/backup/archive_writer.h"
#include "cli/cli_args.h"

struct archive_upkeep {
    struct cli *c;
    const struct archive_writer *writer; /* Only its directory is used. */
    /* The caller sets these before each pass. */
    uint64_t open_segment, open_bytes;
    uint64_t retain_ms;
    /* These are the results of a pass. */
    bool found_loss;      /* A file is missing or damaged, and no earlier pass has reported that. */
    bool is_over_cap;     /* The files that must stay exceed --max-size. */
    uint64_t usable_base; /* The newest base's segment, or 0 unless it and all later files are intact. */
    uint64_t log_bytes;   /* The size of the segments after the newest base. */
    /* These are the files of the last pass, in order, which end before `checked_until`. The caller frees the array. */
    struct checked_file *files;
    size_t count, cap;
    uint64_t checked_until;
};

/* Makes one pass, and prints what is wrong. It is the main function of a thread, and returns NULL. */
void *archive_upkeep_run(void *upkeep);

#endif
