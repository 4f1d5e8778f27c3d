/* Counts calls, errors and latencies for INFO, in the format that Redis tools read.
 *
 * A command is counted when its reply slot is filled. A command that is refused before it begins, for example for a
 * missing right or a wrong number of arguments, is counted separately as rejected. */
#include "nodes/doors/stats/command_stats.h"

#include "communication/resp_fields.h"
#include "nodes/access/accounts.h"
#include "nodes/replicated/reply_helpers.h"
#include "utils/alloc.h"

#include <stdlib.h>
#include <string.h>

/* A histogram divides each power of two into STEPS buckets, up to about two hours. The one in utils/hist.h is too large
 * to keep for every command. */
enum { STEPS = 8, BUCKETS = 21 * STEPS };

static uint32_t bucket_of(uint64_t ms)
{
    uint32_t first = 0;
    for (; ms >= 2 * STEPS; ms /= 2) {
        first += STEPS;
    }
    return first + ms < BUCKETS ? first + (uint32_t)ms : BUCKETS - 1;
}

static uint64_t bucket_last_ms(uint32_t bucket)
{
    return bucket < STEPS ? bucket : ((uint64_t)(STEPS + bucket % STEPS + 1) << (bucket / STEPS - 1)) - 1;
}

void command_stats_open(struct doors *d)
{
    d->stats = xcalloc(d->table_mask + 1, sizeof *d->stats);
    d->latency = xmalloc(sizeof *d->latency);
    *d->latency = (struct latency_options){true, 3, {50, 99, 99.9}};
}

void command_stats_close(struct doors *d)
{
    command_stats_reset(d);
    for (uint32_t i = 0; i <= d->table_mask; i++) {
        free(d->stats[i].subs);
    }
    free(d->stats);
    free(d->latency);
}

static void find_entries(const struct node *n, struct command_stats *s)
{
    const struct access_catalogue *k = access_catalogue_of(n);
    const struct command *cmd = n->doors->table[s - n->doors->stats];
    if (cmd == NULL) {
        return; /* An HTTP route may run a row that is in no table. */
    }
    s->entry = &k->entries[access_command_id(k, slice_str(cmd->name))];
    s->n_subs = (uint8_t)s->entry->subs;
    s->subs = s->n_subs > 0 ? xcalloc(s->n_subs, sizeof *s->subs) : NULL;
    for (uint32_t i = 0; i < s->n_subs; i++) {
        s->subs[i].entry = &k->entries[s->entry->first_sub + i];
    }
}

uint8_t command_stats_subcommand(const struct node *n, struct command_stats *s, const slice_t *argv, uint32_t argc)
{
    if (s->entry == NULL) {
        find_entries(n, s);
    }
    if (s->subs == NULL || argc < 2) {
        return 0;
    }
    const struct access_catalogue *k = access_catalogue_of(n);
    uint32_t command = (uint32_t)(s->entry - k->entries), id = access_subcommand_id(k, command, argv[1]);
    return id != command ? (uint8_t)(id - s->entry->first_sub + 1) : 0;
}

void command_stats_begin(const struct call *c, struct command_stats *s)
{
    struct door_slot *slot = conn_slot(c->conn, c->slot);
    slot->stats = s;
    slot->subcommand = command_stats_subcommand(c->n, s, c->argv, c->argc);
    slot->began_ms = c->n->now_ms;
}

void command_stats_record(struct node *n, const struct door_slot *s, slice_t reply)
{
    if (s->stats == NULL) {
        return;
    }
    struct command_stats *stats = command_stats_part(s->stats, s->subcommand);
    bool failed = reply.len > 0 && reply.ptr[0] == '-';
    enum error_word word;
    /* A full memory refuses a command as a whole, but a script only once it runs. */
    if (failed && error_find(reply, &word) && word == ERROR_OOM && stats->entry != NULL &&
        !(stats->entry->cmd->traits & TRAIT_RUNS_SCRIPT)) {
        stats->rejected++;
        return;
    }
    stats->calls++;
    stats->failed += failed;
    stats->ms += n->now_ms - s->began_ms;
    if (n->doors->latency->enabled) {
        if (stats->histogram == NULL) {
            stats->histogram = xcalloc(BUCKETS, sizeof *stats->histogram);
        }
        stats->histogram[bucket_of(n->now_ms - s->began_ms)]++;
    }
}

/* The server's own words have fixed places. Words that scripts invent take the others, until none is left. */
void error_stats_record(struct node *n, slice_t error)
{
    struct doors *d = n->doors;
    n->counters.total[COUNTER_ERRORS]++;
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

typedef void (*put_stats_fn)(const struct doors *d, const char *name, const struct command_stats *s, struct buf *b);

static void put_used_commands(const struct doors *d, put_stats_fn put, struct buf *b)
{
    for (uint32_t i = 0; i <= d->table_mask; i++) {
        for (uint8_t part = 0; part <= d->stats[i].n_subs; part++) {
            const struct command_stats *s = command_stats_part(&d->stats[i], part);
            if (s->entry != NULL && s->calls + s->rejected > 0) {
                char name[ENTRY_NAME_MAX];
                access_entry_name(s->entry, name);
                put(d, name, s, b);
            }
        }
    }
}

static void put_calls(const struct doors *d, const char *name, const struct command_stats *s, struct buf *b)
{
    (void)d;
    buf_printf(b, "cmdstat_%s:calls=%llu,usec=%llu,usec_per_call=%.2f,rejected_calls=%llu,failed_calls=%llu\r\n", name,
               (unsigned long long)s->calls, (unsigned long long)s->ms * 1000,
               s->calls > 0 ? (double)s->ms * 1000 / (double)s->calls : 0, (unsigned long long)s->rejected,
               (unsigned long long)s->failed);
}

void info_commandstats(struct node *n, struct buf *b)
{
    buf_append_str(b, "# Commandstats\r\n");
    put_used_commands(n->doors, put_calls, b);
}

static uint64_t percentile_ms(const uint64_t *histogram, double percent)
{
    uint64_t total = 0, seen = histogram[0];
    uint32_t bucket = 0;
    for (uint32_t i = 0; i < BUCKETS; i++) {
        total += histogram[i];
    }
    while (seen < total && (seen == 0 || (double)seen * 100 < (double)total * percent)) {
        seen += histogram[++bucket];
    }
    return bucket_last_ms(bucket);
}

static void put_percentiles(const struct doors *d, const char *name, const struct command_stats *s, struct buf *b)
{
    if (s->histogram == NULL) {
        return;
    }
    buf_printf(b, "latency_percentiles_usec_%s", name);
    for (uint32_t i = 0; i < d->latency->count; i++) {
        double percent = d->latency->percentiles[i];
        buf_printf(b, "%cp%g=%.3f", i == 0 ? ':' : ',', percent, (double)percentile_ms(s->histogram, percent) * 1000);
    }
    buf_append_str(b, "\r\n");
}

/* As in Redis, the counts are cumulative, the bounds double, and a bound that adds nothing is left out. */
static void put_histogram(const uint64_t *histogram, struct buf *b)
{
    struct buf pairs = {0};
    uint64_t total = 0, shown = 0;
    uint32_t count = 0;
    for (uint32_t i = 0; i < BUCKETS; i++) {
        uint64_t bound_ms = bucket_last_ms(i) + 1;
        total += histogram[i];
        if (total > shown && (bound_ms & (bound_ms - 1)) == 0) {
            resp_u64(&pairs, bound_ms * 1000);
            resp_u64(&pairs, total);
            shown = total;
            count++;
        }
    }
    resp_map(b, 2);
    resp_field_u64(b, "calls", total);
    resp_bulk_str(b, "histogram_usec");
    resp_map(b, count);
    buf_append_slice(b, buf_slice(&pairs));
    buf_fini(&pairs);
}

void command_stats_histograms(const struct doors *d, const slice_t *names, uint32_t count, struct buf *b)
{
    size_t start = b->len;
    uint32_t found = 0;
    for (uint32_t i = 0; i <= d->table_mask; i++) {
        for (uint8_t part = 0; part <= d->stats[i].n_subs; part++) {
            const struct command_stats *s = command_stats_part(&d->stats[i], part);
            if (s->entry == NULL || s->histogram == NULL) {
                continue;
            }
            char name[ENTRY_NAME_MAX];
            access_entry_name(s->entry, name);
            bool named = count == 0;
            for (uint32_t k = 0; k < count && !named; k++) {
                named = slice_ieq(names[k], name) || slice_ieq(names[k], d->table[i]->name);
            }
            if (named) {
                resp_bulk_str(b, name);
                put_histogram(s->histogram, b);
                found++;
            }
        }
    }
    insert_aggregate_head(b, start, true, found);
}

void info_latencystats(struct node *n, struct buf *b)
{
    buf_append_str(b, "# Latencystats\r\n");
    if (n->doors->latency->enabled && n->doors->latency->count > 0) {
        put_used_commands(n->doors, put_percentiles, b);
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
    for (uint32_t i = 0; i <= d->table_mask; i++) {
        for (uint8_t part = 0; part <= d->stats[i].n_subs; part++) {
            struct command_stats *s = command_stats_part(&d->stats[i], part);
            free(s->histogram);
            *s = (struct command_stats){.entry = s->entry, .subs = s->subs, .n_subs = s->n_subs};
        }
    }
    memset(d->errors, 0, sizeof d->errors);
}
