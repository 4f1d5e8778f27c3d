/* Inside CACHE.LEASE: who waits at this node for a right to fill, and how they are answered (docs/internals/cache.md, "Filling a miss"). */
#ifndef SYN_NODES_CACHE_NODE_FILL_RIGHT_H
#define SYN_NODES_CACHE_NODE_FILL_RIGHT_H

#include "nodes/cache_node/doors/cache_door.h"

enum right_state { RIGHT_DUE, RIGHT_READING, RIGHT_ABSENT, RIGHT_ASKING, RIGHT_PARKED };

struct right_caller {
    struct parked_call call;
    uint64_t until_ms;            /* 0: does not wait */
    uint64_t stale_ms, fill_ms;
    bool fresh;                   /* came after the round began (L2) */
    bool tracks;                  /* a hit is a read: CLIENT TRACKING tells when it is old */
};

struct right_wait {
    struct map_node by_key;
    struct list all;              /* cache_doors.rights */
    struct list callers;          /* oldest first */
    enum right_state state;
    bool gone;                    /* the line went since the round began */
    uint32_t group, key_len;
    uint64_t held_ms, look_ms;    /* PARKED: until when somebody has the right; when the line is looked at */
    uint64_t poll_ms;             /* PARKED: when a node without a line reads the key next */
    bool only_polls;              /* READING: if the key is still absent, the callers wait without asking for the right */
    bool skips_line;              /* This round reads at the leader, so that the fill need not wait for this node. */
    bool needs_line;              /* Such a read has found a value. Its version and tracking need a line. */
    size_t awaited_bytes;         /* The last round has left callers for lack of room for a reply of this size, or 0. */
    uint8_t key[];
};
static inline slice_t right_key(const struct right_wait *w) { return slice_of(w->key, w->key_len); }

/* What memory said of a right that somebody has. */
struct right_held { uint64_t left_ms, age_ms, version; bool has_stale; slice_t value; };

struct right_words { uint64_t wait_ms, stale_ms, fill_ms, token; bool abandon, renew; };

/* fill_right.c */
void right_join(struct call *c, const struct right_words *o); /* the caller stands with those who ask for argv[1] */

/* fill_right_reply.c; who is answered is freed */
void right_put_hit(struct node *n, struct buf *b, uint32_t group, slice_t key, slice_t value_resp);
void right_answer_round(struct node *n, struct right_wait *w, slice_t reply); /* all who are not fresh */
void right_answer_hit(struct node *n, struct right_wait *w, slice_t reply);   /* the same, for whom it is a read */
void right_answer_wait(struct node *n, struct right_caller *l, uint64_t left_ms);
void right_answer_fill(struct node *n, struct right_caller *l, uint64_t token, uint64_t fill_ms);
void right_answer_stale(struct node *n, struct right_caller *l, const struct right_held *h);

/* cmd_cache_lease.c: gives up a lease whose client has gone (L1). If the request is lost, the lease expires. */
void right_abandon(struct node *n, slice_t key, uint64_t token);

#endif
