/* Loads a base of an archive and replays its entries, for `synaxis restore DIR` and the standby
 * (docs/internals/replay.md). Functions with an int result return 0, or an exit code with a message in restore.error.
 */
#ifndef SYN_IO_OFFLINE_ARCHIVE_REPLAY_H
#define SYN_IO_OFFLINE_ARCHIVE_REPLAY_H

#include "io/offline/archive_times.h"
#include "io/offline/deletion_list.h"
#include "io/offline/restore.h"
#include "nodes/base_node/recovery/switch_state.h"

/* The caller zeroes it, and calls restore_open on `restore`. */
struct archive_replay {
    struct restore restore;
    struct archive_reader *reader; /* NULL while there is no usable state */
    struct archive_step step;
    bool has_step;                  /* The step has been announced, but not applied. */
    uint64_t cluster_id;            /* the old cluster, or 0 before the first base */
    uint64_t base_ms;               /* the time of the loaded base */
    uint64_t reached_ms;            /* the time of the last mark whose digests were verified, or 0 */
    struct switch_state switched;   /* the switch at that mark, if it is sealed or committed */
    bool has_seen_uncommitted_mark; /* The base is older than the first mark of a committed switch. */
    struct deletion_list deletions; /* those that were replayed; a standby collects none */
    int fatal;                      /* the exit code of a failure that no further file can repair, or 0 */
    uint64_t base_segment;
    uint64_t step_ms;                      /* the time that names the step's mark */
    uint64_t latest_ms;                    /* the highest value that reached_ms has had since the base */
    uint64_t complete_ms;                  /* the time of the last verified mark that is not partial */
    uint64_t group_ms[ARCHIVE_GROUPS_MAX]; /* how far each group reaches */
    struct archive_times times;            /* A standby leaves it empty, because it would grow forever. */
    struct archive_target target;          /* the mark that archive_replay_to has yet to reach */
};

enum replay_result {
    REPLAY_ADVANCED,
    REPLAY_AT_LIMIT, /* The next mark is later than the limit. */
    REPLAY_AT_END,
    REPLAY_STUCK, /* restore.error says why. */
};

/* Loads the newest usable base that is not later than `until_ms`. If there is none, the state is kept. */
int archive_replay_load(struct archive_replay *p, uint64_t until_ms);
/* Applies the entries up to the next mark, unless that is later than `until_ms`, and verifies the digests. It needs a
 * usable state. */
enum replay_result archive_replay_step(struct archive_replay *p, uint64_t until_ms);
/* Returns true if an intact base of the same cluster lies beyond the replay's position. It may read that whole base. */
bool archive_replay_has_later_base(const struct archive_replay *p);
/* Brings the state to the last mark that is not later than `until_ms`, or with 0 to the end of the archive. It loads a
 * base if necessary. If it fails, the message names the last time that can be reached. */
int archive_replay_to(struct archive_replay *p, uint64_t until_ms);
/* Completes the data directory with the state at reached_ms. */
int archive_replay_finish(struct archive_replay *p);
/* Frees everything, including `restore`. */
void archive_replay_close(struct archive_replay *p);

/* Verifies all of a base. Returns false, and appends the reason to `error`, if it is damaged. Unless `index` is NULL,
 * it receives the index of each group's snapshot. */
bool archive_base_is_intact(const char *dir, const struct archive_file *base, uint64_t *index, struct buf *error);
/* Returns true if no group's `index` is beyond the mark. */
bool archive_mark_covers(const struct archive_mark *mark, const uint64_t *index);

/* Describes an archive for `synaxis inspect`: its restorable times, bulk deletions and problems. Appends a RESP map to
 * `reply`. Returns the exit code, which is not 0 if there are problems. */
int inspect_archive(const char *dir, const struct archive_listing *files, struct buf *reply);

#endif
