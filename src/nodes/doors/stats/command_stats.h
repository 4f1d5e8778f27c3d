/* Per-command statistics for the sections commandstats, errorstats and latencystats of INFO. */
#ifndef SYN_NODES_DOORS_STATS_COMMAND_STATS_H
#define SYN_NODES_DOORS_STATS_COMMAND_STATS_H

#include "nodes/doors/door.h"

struct access_entry;

/* The counters of one command since the node started, or since CONFIG RESETSTAT. doors.stats[i] belongs to the command
 * doors.table[i]. */
struct command_stats {
    uint64_t calls, failed; /* calls that were answered, and those of them that got an error */
    uint64_t rejected;      /* calls that were refused before they began */
    uint64_t ms;            /* total time from the start of each call to its reply */
    uint64_t *histogram;    /* of those times; NULL until one is recorded */
    /* The command's entry in the catalogue, which is NULL until it is first used. */
    const struct access_entry *entry;
    struct command_stats *subs; /* one for each subcommand of that entry, or NULL */
    uint8_t n_subs;
};

enum { LATENCY_PERCENTILES_MAX = 16 };

/* The settings latency-tracking and latency-tracking-info-percentiles of this node. */
struct latency_options {
    bool enabled;
    uint32_t count;
    double percentiles[LATENCY_PERCENTILES_MAX];
};

/* These allocate and free the statistics for the commands of doors.table. */
void command_stats_open(struct doors *d);
void command_stats_close(struct doors *d);

/* Returns the number, from 1, of the subcommand that the arguments name, or 0 if they name none. */
uint8_t command_stats_subcommand(const struct node *n, struct command_stats *s, const slice_t *argv, uint32_t argc);

/* Returns the counters for a result of command_stats_subcommand(). */
static inline struct command_stats *command_stats_part(struct command_stats *s, uint8_t subcommand)
{
    return subcommand != 0 ? &s->subs[subcommand - 1] : s;
}

/* Notes in the call's reply slot that its command, whose counters are `s`, begins now. */
void command_stats_begin(const struct call *c, struct command_stats *s);

/* Counts the reply that fills a slot, which may be empty unless it is an error. Does nothing if no command has begun in
 * that slot. */
void command_stats_record(struct node *n, const struct door_slot *s, slice_t reply);

/* Counts a RESP error by its first word. */
void error_stats_record(struct node *n, slice_t error);

/* Zeroes the command and error statistics. */
void command_stats_reset(struct doors *d);

/* Appends the reply of LATENCY HISTOGRAM for the named commands and their subcommands, or for all if `count` is 0. */
void command_stats_histograms(const struct doors *d, const slice_t *names, uint32_t count, struct buf *b);

/* Appends the "latencystats" section of INFO. */
void info_latencystats(struct node *n, struct buf *b);

/* Appends the "commandstats" section of INFO. */
void info_commandstats(struct node *n, struct buf *b);

/* Appends the "errorstats" section of INFO. */
void info_errorstats(struct node *n, struct buf *b);

#endif
