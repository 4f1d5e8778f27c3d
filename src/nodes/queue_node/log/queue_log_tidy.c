/* Moves chunks out of the files that the sweep wants to empty (queue_log_sweep.c).
 *
 * A chunk is read through the cache, and written at the end of the current file. The old place stays the true one until the new
 * one is written: a snapshot made meanwhile names the old one, and a chunk that is trimmed meanwhile is dead in both. */
#include "nodes/queue_node/log/queue_log_internal.h"
#include "utils/alloc.h"

static struct move *move_find(struct queue_log *q, const struct part *p, const struct chunk *c)
{
    list_each(it, &q->moves) {
        struct move *m = CONTAINER_OF(it, struct move, link);
        if (m->part == p && m->base == c->base) {
            return m;
        }
    }
    SYN_UNREACHABLE();
}

static void move_end(struct queue_log *q, struct part *p, struct chunk *c)
{
    struct move *m = move_find(q, p, c);
    list_remove(&m->link);
    free(m);
    q->n_moves--;
    c->moving = 0;
}

void move_forget(struct queue_log *q, struct part *p, struct chunk *c)
{
    bool writing = move_find(q, p, c)->writing;
    move_end(q, p, c);
    list_each(it, &q->writes) {
        struct write *w = CONTAINER_OF(it, struct write, all);
        if (writing && w->move && w->part == p && w->base == c->base) {
            write_forget(w);
            return;
        }
    }
    syn_assert(!writing);
}

void move_loaded(struct queue_log *q, struct part *p, struct chunk *c, const struct chunk_data *d)
{
    struct move *m = move_find(q, p, c);
    if (!m->writing) {
        m->writing = true;
        move_write(q, p, c, d);
    }
}

void move_written(struct queue_log *q, struct part *p, struct chunk *c, const struct write *w, bool ok)
{
    syn_assert(c != NULL && c->state == CHUNK_STORED && c->moving && c->bytes == w->bytes);
    move_end(q, p, c);
    if (!ok) {
        file_lose(w->file, w->bytes);
        return;
    }
    cache_forget(q, c);
    struct log_file *old = c->file;
    file_lose(old, c->bytes);
    c->file = w->file;
    c->at = w->at;
    file_rest(q, old);
}

void move_begin(struct queue_log *q, struct part *p, struct chunk *c)
{
    struct load *l = load_find(q, c->file->number, c->at);
    if (l == NULL && !load_ask(q, p, c, LOADS_MAX / 2)) {
        return;
    }
    struct move *m = xmalloc(sizeof *m);
    *m = (struct move){.part = p, .base = c->base};
    list_push_back(&q->moves, &m->link);
    q->n_moves++;
    c->moving = 1;
    if (l != NULL && l->ready) {
        move_loaded(q, p, c, &l->data);
    }
}
