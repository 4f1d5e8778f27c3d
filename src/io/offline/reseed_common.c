/* Chooses the id and first log index of a restored or rescued cluster, and reports the outcome (reseed_common.h). */
#include "io/offline/reseed_common.h"

#include "io/exit_codes.h"
#include "io/offline/data_owner.h"
#include "io/server.h"
#include "utils/config.h"

#include <time.h>

/* A formula for the first log index of a restored cluster: per_ms for each millisecond after the Unix time since_ms.
 * That grows faster than a group can write entries, so a later restore starts above every index that an earlier
 * restored cluster has used. */
struct index_scale {
    uint64_t since_ms, per_ms;
};

/* Indexes should stay below SHORT_LIMIT, because users' scripts see them as fencing tokens, and Lua's `..` and cjson
 * print only 14 significant digits. SHORT_SCALE stays below it until the year 2048. */
static const uint64_t SHORT_LIMIT = UINT64_C(100000000000000);
static const struct index_scale SHORT_SCALE = {1704067200000 /* 2024 */, 128};
/* Release 0.4 used this formula, which gives 15-digit indexes. Data that already has such indexes is restored with it
 * too, because fencing tokens must never decrease. The IDs of streams lie between the two scales. */
static const struct index_scale LONG_SCALE = {1577836800000 /* 2020 */, 1024};

static uint64_t index_at(struct index_scale scale, uint64_t wall_ms)
{
    return wall_ms > scale.since_ms ? (wall_ms - scale.since_ms) * scale.per_ms : 0;
}

uint64_t reseed_wall_ms(void)
{
    struct timespec t;
    clock_gettime(CLOCK_REALTIME, &t);
    return (uint64_t)t.tv_sec * 1000 + (uint64_t)t.tv_nsec / 1000000;
}

void reseed_format_time(uint64_t wall_ms, char out[32])
{
    time_t t = (time_t)(wall_ms / 1000);
    struct tm tm;
    strftime(out, 32, "%Y-%m-%dT%H:%M:%SZ", gmtime_r(&t, &tm));
}

uint64_t reseed_new_cluster_id(void)
{
    return server_random() | 1;
}

int reseed_first_index(uint64_t now_ms, uint64_t made_ms, uint64_t highest, uint64_t *index, struct buf *error)
{
    *index = index_at(SHORT_SCALE, now_ms);
    if (*index <= highest && highest >= SHORT_LIMIT) {
        *index = index_at(LONG_SCALE, now_ms);
    }
    if (now_ms < made_ms || *index <= highest) {
        buf_append_str(error, "this machine's clock is behind the time at which the data was written: correct it, "
                              "because new fencing tokens and offsets are derived from it");
        return EXIT_USAGE;
    }
    return 0;
}

void reseed_print_next_steps(const struct config *c, struct buf *out)
{
    data_owner_report(c, out);
    buf_printf(out, "start %s now", config_self(c)->name);
    if (c->n_members > 1) {
        buf_append_str(out, ", and with empty data directories");
        for (uint32_t i = 0; i < c->n_members; i++) {
            if (i != c->self) {
                buf_printf(out, " %s", c->members[i].name);
            }
        }
        buf_append_str(out, ": they will join it");
    }
    buf_append_str(out, "\n");
}

uint64_t reseed_lock_pause_ms(const struct config *c, uint64_t given_ms)
{
    return given_ms != UINT64_MAX ? given_ms : config_number(c, SETTING_LOCK_TTL);
}

void reseed_print_lock_pause(uint64_t pause_ms, struct buf *out)
{
    if (pause_ms != 0) {
        buf_printf(out, "it grants no new lock for %g s after its start (--lock-pause)\n", (double)pause_ms / 1000);
    }
}
