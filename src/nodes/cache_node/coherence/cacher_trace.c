/* Reports the state changes of cache lines (this node's cached copies of keys) to cacher_io.moved while tracing is on,
 * in terms of the four textbook MESI states.
 *
 * The protocol has further, transient states, because its transactions cross a network
 * (docs/internals/cache-states.md). The trace shows such a line in a stable state until the transaction ends. A
 * write-through is shown as a step to M, followed by a flush. */
#include "nodes/cache_node/coherence/cacher_internal.h"

static enum mesi_state shown_as(uint8_t state)
{
    switch (state) {
    case MESI_S:
    case MESI_SM:
    case MESI_MS:
        return MESI_S;
    case MESI_E:
        return MESI_E;
    case MESI_M:
    case MESI_EM:
    case MESI_MF:
        return MESI_M;
    default:
        return MESI_I; /* includes a line that is flushed for eviction: it serves no reads */
    }
}

static void trace(const struct cacher *c, const struct line *l, enum mesi_state from, enum mesi_state to,
                  const char *bus, const char *why)
{
    if (from != to) {
        c->io.moved(c->io.arg, l->group, line_key(l), from, to, bus, why);
    }
}

/* Reports that a write made this node the line's owner: a step to M and, for a write-through, a flush to E. */
static void trace_owned(struct cacher *c, const struct line *l, enum mesi_state was, bool through)
{
    if (was != MESI_M) {
        trace(c, l, was, MESI_M, was == MESI_S ? "BusUpgr" : "BusRdX", "write");
    }
    if (through) {
        trace(c, l, MESI_M, MESI_E, "Flush", "written through");
    }
}

/* Returns the name of the bus transaction that caused the invalidation `m`. The group's leader encodes it in the
 * message's version field. */
static const char *invalidating_transaction(const struct cache_msg *m)
{
    return m->version == CACHE_INV_UPGR ? "BusUpgr" : "BusRdX";
}

void line_trace_step(struct cacher *c, const struct line *l, uint8_t from, enum mesi_event ev,
                     const struct cache_msg *m)
{
    enum mesi_state was = shown_as(from), is = shown_as(l->state);
    switch (ev) {
    case MESI_DATA_S:
    case MESI_DATA_E:
        trace(c, l, was, is, "BusRd", "read");
        break;
    case MESI_DATA_M:
        trace_owned(c, l, was, false);
        break;
    case MESI_DONE_E:
        trace_owned(c, l, was, true);
        break;
    case MESI_INV:
        trace(c, l, was, is, was == MESI_M ? "Flush" : invalidating_transaction(m), "written elsewhere");
        break;
    case MESI_DOWN:
        trace(c, l, was, is, was == MESI_M ? "Flush" : "BusRd", "read elsewhere");
        break;
    case MESI_FLUSHED:
        trace(c, l, was, is, "Flush", "interval");
        break;
    case MESI_EVICT:
        trace(c, l, was, is, was == MESI_M ? "Flush" : NULL, "evicted");
        break;
    case MESI_LOST:
        trace(c, l, was, is, was == MESI_M ? "Flush" : NULL, "lease");
        break;
    case MESI_REFUSED:
        trace(c, l, was, is, NULL, "memory has a newer value");
        break;
    default:
        /* A write-through has completed, and other nodes have used the key meanwhile. */
        trace(c, l, was, is, NULL, "written");
        break;
    }
}

void line_trace_write(struct cacher *c, const struct line *l, uint8_t next)
{
    if (l->state == MESI_E && next == MESI_SM) {
        /* The key is absent, so even in state E the node must request ownership from the leader before it writes. */
        trace(c, l, MESI_E, MESI_S, NULL, "write");
    } else if (l->state == MESI_E && l != c->fresh) { /* trace_owned() has reported c->fresh as M */
        trace(c, l, MESI_E, MESI_M, NULL, "write");
    }
}

void line_trace_lapsed(struct cacher *c, const struct line *l)
{
    trace(c, l, shown_as(l->state), MESI_I, NULL, "lease");
}

void cacher_set_trace(struct cacher *c, bool yes)
{
    c->tracing = yes && c->io.moved != NULL;
}
