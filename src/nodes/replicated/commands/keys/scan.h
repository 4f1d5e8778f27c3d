/* The parts of SCAN that its handler and the scans of collections share (scan.c). */
#ifndef SYN_NODES_REPLICATED_COMMANDS_KEYS_SCAN_H
#define SYN_NODES_REPLICATED_COMMANDS_KEYS_SCAN_H

#include "nodes/cache_node/machine/cache_sm_store.h"
#include "nodes/replicated/cluster_shape.h"

/* Parses a cursor. As in Redis, a negative number wraps around. */
bool scan_parse_cursor(slice_t text, uint64_t *cursor);

/* Returns true if a name matches the pattern of MATCH. `work` is as for glob_match_metered(). */
bool scan_matches(slice_t pattern, slice_t name, int64_t *work);

enum listing_kind { LIST_KEYS, LIST_SCAN, LIST_RANDOM, LIST_COUNT };

/* The progress of SCAN, KEYS, RANDOMKEY or DBSIZE. */
struct listing {
    enum listing_kind kind;
    struct group_span groups;
    struct group_span stream_groups; /* These follow, if streams are stored apart from the other keys. */
    uint32_t place;                  /* the position among all these groups of the one that has the next page */
    uint32_t groups_left;            /* including that one; 0 after the last page */
    struct store_scan page;
    slice_t pattern;
    uint64_t random; /* decides which key RANDOMKEY takes from a page */
    uint64_t found;
    int64_t work_left; /* for matching */
    struct buf keys;   /* the found keys as RESP */
};

/* Prepares a listing, which points into argv. Returns NULL, or the text of an error. */
const char *listing_init(struct listing *l, const struct cluster_shape *cluster, uint32_t db, const slice_t *argv,
                         uint32_t argc);

/* Makes RANDOMKEY begin at a random place. */
void listing_start_at_random(struct listing *l, uint64_t random);

/* Returns the group at a position among those of the listing. */
uint32_t listing_group_at(const struct listing *l, uint32_t place);

bool listing_is_complete(const struct listing *l);

/* Adds the matching keys of the page that l->page describes. Returns true if a further page is needed. */
bool listing_take_page(struct listing *l, struct reader keys);

void listing_put_reply(const struct listing *l, uint32_t n_groups, struct buf *out);

#endif
