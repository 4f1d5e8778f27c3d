/* What a sequence of records makes of one group's log: the meaning of the log, apart from where its bytes lie. */
#ifndef SYN_STORAGE_REPLAY_H
#define SYN_STORAGE_REPLAY_H

#include "storage/log_codec.h"

struct replay {
    bool exists;
    uint64_t term;
    node_id_t vote;
    uint64_t commit;
    uint64_t mark_index;
    uint64_t mark_term;
    uint64_t left;       /* entries left + 1 ... base are committed: they are left in the log */
    uint64_t base;       /* entries held: base + 1 ... base + count */
    uint64_t count;
    uint64_t hold_bytes; /* as long as no more is held, committed entries are, too */
    uint64_t cap;
    uint64_t *at;        /* owned; offset of each held entry in run */
    struct buf run;
    struct buf notes;
};

void replay_fini(struct replay *g);
/* Applies one record. NULL, or why it cannot follow what came before (damage or an own bug; never accepted).
 * first: this is the oldest segment, whose LOG_GROUP records are the state to start from; later ones repeat it. */
const char *replay_apply(struct replay *g, const struct log_record *r, bool first);
/* Lets go of committed entries when more than hold_bytes are held. A commit index may count entries that those behind it in its block replace: these are held
 * then. */
void replay_settle(struct replay *g);
/* Appends the entries up to and including `upto` to out, and lets go of them; how many. */
uint32_t replay_take(struct replay *g, uint64_t upto, struct buf *out);
/* Joins the log with the newest whole snapshot (0: none). NULL, or the reason of the gap between them (W7, D15). */
const char *replay_join_snapshot(struct replay *g, uint64_t index, uint64_t term);
/* After such a gap: what is left is the snapshot, or nothing. */
void replay_restart(struct replay *g, uint64_t index, uint64_t term);
static inline uint64_t replay_last(const struct replay *g) { return g->base + g->count; }

/* Returns true if the entry at `index` is held, and has this term. */
bool replay_holds(const struct replay *g, uint64_t index, uint64_t term);

#endif
