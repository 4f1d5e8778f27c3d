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

/* The server's own words have fixed places. Words that scripts invent take the others, until none is left. */
void error_stats_record(struct doors *d, slice_t error)
{
    char word[sizeof d->errors[0].word] = {0};
    size_t len = 0;
    for (; len + 1 < error.len && len + 1 < sizeof word && error.ptr[len + 1] > ' '; len++) {
        word[len] = error.ptr[len + 1] == ':' || error.ptr[len + 1] == '#' ? '_' : (char)error.ptr[len + 1];
    }
    /* As in Redis, an error without a short first word counts as ERR. */
    if (len == 0 || len + 1 == error.len || error.ptr[len + 1] != ' ') {
        strcpy(word, "ERR");
    }
    enum error_word known;
    uint32_t at = error_find(slice_str(word), &known) ? known : ERROR_WORD_COUNT;
    for (; at < sizeof d->errors / sizeof d->errors[0]; at++) {
        if (d->errors[at].count == 0 || strcmp(d->errors[at].word, word) == 0) {
            memcpy(d->errors[at].word, word, sizeof word);
            d->errors[at].count++;
            return;
        }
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
    const struct doors *d = n->doors;
    buf_append_str(b, "# Errorstats\r\n");
    for (uint32_t i = 0; i < sizeof d->errors / sizeof d->errors[0]; i++) {
        if (d->errors[i].count > 0) {
            buf_printf(b, "errorstat_%s:count=%llu\r\n", d->errors[i].word, (unsigned long long)d->errors[i].count);
        }
    }
}

void command_stats_reset(struct doors *d)
{
    memset(d->stats, 0, (d->table_mask + 1) * sizeof *d->stats);
    memset(d->errors, 0, sizeof d->errors);
    d->total_conns = d->total_commands = 0;
}
