/* What becomes of lines, told in the four states of the textbook while somebody watches (cacher_io.moved).
 *
 * The protocol's further states are what its transactions need on a network (docs/internals/cache-states.md); here a
 * line is in the state that it had before, until the transaction is over, and a write through makes it M until memory
 * has it. */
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
        return MESI_I; /* one that is flushed to be given up is not read any more */
    }
}

static void trace(const struct cacher *c, const struct line *l, enum mesi_state from, enum mesi_state to,
                  const char *bus, const char *why)
{
    if (from != to) {
        c->io.moved(c->io.arg, l->group, line_key(l), from, to, bus, why);
    }
}

/* It is ours by a write: M by the transaction that the write was. */
static void trace_owned(struct cacher *c, const struct line *l, enum mesi_state was, bool through)
{
    if (was != MESI_M) {
        trace(c, l, was, MESI_M, was == MESI_S ? "BusUpgr" : "BusRdX", "write");
    }
    if (through) {
        trace(c, l, MESI_M, MESI_E, "Flush", "written through");
    }
}

/* Who took it is in the home's word; older programs say nothing. */
static const char *snooped(const struct cache_msg *m)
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
        trace(c, l, was, is, was == MESI_M ? "Flush" : snooped(m), "written elsewhere");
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
        trace(c, l, was, is, NULL, "written");
        break; /* a write through that is over, and others have it */
    }
}

void line_trace_write(struct cacher *c, const struct line *l, uint8_t next)
{
    if (l->state == MESI_E && next == MESI_SM) {
        trace(c, l, MESI_E, MESI_S, NULL, "write");   /* of a key that does not exist: memory is asked first */
    } else if (l->state == MESI_E && l != c->fresh) { /* else it was told as M already */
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
