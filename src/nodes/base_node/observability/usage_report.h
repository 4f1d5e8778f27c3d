/* Each database's use of the shared resources, as INFO, the metrics and the console show it (docs/tenants.md). */
#ifndef SYN_NODES_BASE_NODE_OBSERVABILITY_USAGE_REPORT_H
#define SYN_NODES_BASE_NODE_OBSERVABILITY_USAGE_REPORT_H

#include "nodes/state_machine/tenant_rule.h"

struct node;

enum { USAGE_ROWS = DATABASES * RESOURCE_COUNT };

/* One database's use of one resource. A limit or quota of 0 means none. */
struct usage_row {
    bool is_shown, is_full, pauses_workers;
    uint32_t database;
    const char *resource;
    uint64_t used, limit, quota, refusals, forgotten_ids;
    slice_t largest_topic; /* Its stored name, if queues or disk are full. It is borrowed until the next event. */
};

/* Fills `rows` with this node's figures. A member shows database 0, and those that have use, a quota or refusals. */
void usage_report_take(struct node *n, struct usage_row rows[USAGE_ROWS]);

/* Appends this node's figures for a gateway. */
void usage_report_encode(struct node *n, struct buf *out);

/* Reads a member's figures into `rows`, which then borrow from the input. Refusals are added, and the other fields
 * are those of the fullest member. Returns false if the report is empty or malformed. */
bool usage_report_merge(struct usage_row rows[USAGE_ROWS], struct reader *r);

/* Sets the synaxis_database_* metrics. */
void usage_report_fill_metrics(struct node *n);

#endif
