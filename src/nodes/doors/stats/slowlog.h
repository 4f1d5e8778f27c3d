/* The slow log of this node's clients. A command's duration is the time from its start to its reply, in whole
 * milliseconds, and so includes replication. A command that may block, or that the node answers at once, counts as
 * taking no time. */
#ifndef SYN_NODES_DOORS_STATS_SLOWLOG_H
#define SYN_NODES_DOORS_STATS_SLOWLOG_H

#include "nodes/doors/door.h"

/* The log has at most this many entries, whatever slowlog-max-len says. One takes up to about 4 KiB. */
enum { SLOWLOG_ENTRIES_MAX = 4096 };

/* The settings of CONFIG that concern slow commands. */
struct slowlog_options {
    int64_t slower_than_us; /* slowlog-log-slower-than; -1 turns the log off */
    int64_t max_len;        /* slowlog-max-len */
    int64_t monitor_ms;     /* latency-monitor-threshold; 0 turns the monitor off (latency.h) */
};

struct slowlog *slowlog_new(void);
void slowlog_free(struct slowlog *take_log);

/* These read and replace the node's settings. */
struct slowlog_options slowlog_options(const struct node *n);
void slowlog_configure(struct node *n, struct slowlog_options options);

/* Keeps what the log would show of a command. Call it after the handler has returned without setting c->again. */
void slowlog_begun(const struct call *c);

/* Notes that a slot whose slowlog_position is set has been filled, or that its client has gone. */
void slowlog_ended(struct node *n, const struct conn *c, const struct door_slot *s);

/* Logs the slow ones among the commands that have ended. Each counts as lasting until `now_ms`, if that is later. */
void slowlog_collect(struct node *n, uint64_t now_ms);

extern const struct command_table slowlog_rows;

#endif
