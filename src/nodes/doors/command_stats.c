/* Counts calls and errors for INFO commandstats and INFO errorstats, in the format that Redis tools read. Latency
 * histograms are in GET /metrics instead.
 *
 * A command is counted when its reply slot is filled. A command that is refused before it begins, for example for a
 * missing right or a wrong number of arguments, is counted separately as rejected. */
#include "nodes/doors/command_stats.h"

#include <string.h>

void command_stats_record(struct node *n, const struct door_slot *s, bool failed)
{
    if (s->stats != NULL) {
        s->stats->calls++;
        s->stats->failed += failed;
        s->stats->ms += n->now_ms - s->began_ms;
    }
}

void info_commandstats(struct node *n, struct buf *b)
{
    const struct doors *d = n->doors;
    buf_append_str(b, "# Commandstats\r\n");
    for (uint32_t i = 0; i <= d->table_mask; i++) {
        const struct command_stats *s = &d->stats[i];
        char name[COMMAND_NAME_MAX + 1];
        if (s->calls + s->rejected == 0) {
            continue;
        }
        command_lower_name(d->table[i], name);
        buf_printf(b, "cmdstat_%s:calls=%llu,usec=%llu,usec_per_call=%.2f,rejected_calls=%llu,failed_calls=%llu\r\n",
                   name, (unsigned long long)s->calls, (unsigned long long)s->ms * 1000,
                   s->calls > 0 ? (double)s->ms * 1000 / (double)s->calls : 0, (unsigned long long)s->rejected,
                   (unsigned long long)s->failed);
    }
}

void info_errorstats(struct node *n, struct buf *b)
{
    buf_append_str(b, "# Errorstats\r\n");
    for (uint32_t i = 0; i < ERROR_WORD_COUNT; i++) {
        if (n->doors->errors[i] > 0) {
            buf_printf(b, "errorstat_%s:count=%llu\r\n", error_word((enum error_word)i),
                       (unsigned long long)n->doors->errors[i]);
        }
    }
}

void command_stats_reset(struct doors *d)
{
    memset(d->stats, 0, (d->table_mask + 1) * sizeof *d->stats);
    memset(d->errors, 0, sizeof d->errors);
    d->total_conns = d->total_commands = 0;
}
