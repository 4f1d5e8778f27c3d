/* Finds the cursors of an XREAD in the topic directory, because the engine returns none before FEATURE_STREAM_CURSORS.
 */
#include "nodes/legacy/handlers/streams/streams.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/replicated/engine/engine.h"

/* The lookup of one "$". multi.name holds an array of them. */
struct stream_end {
    struct topic_ref *topic;
    uint64_t topic_id;
    uint32_t word;
    bool row_is_new, no_key;
    char id[44];
};

static struct stream_end *end_of(struct multi *m, uint32_t i)
{
    return &((struct stream_end *)(void *)m->name.ptr)[i];
}

static void ask_end(struct multi *m, uint32_t i)
{
    struct stream_end *e = end_of(m, i);
    struct queue_query q = {.kind = QQ_TOPIC, .name = topic_name(e->topic)};
    e->topic_id = e->topic->state == TOPIC_KNOWN ? e->topic->id : 0;
    uint32_t group = topics_group(m->n);
    if (e->topic_id != 0) {
        /* Naming any consumer group keeps all the others out of the reply. */
        q = (struct queue_query){.kind = QQ_INFO, .topic = e->topic_id, .name = SLICE_LIT("$")};
        group = e->topic->groups[0];
    } else if (!e->no_key) { /* The key's own group is asked before the directory. */
        q.kind = QQ_STREAM;
        group = node_stream_group(m->n, q.name);
    }
    request_submit(m->n, multi_query(m, group, i, &q));
}

static void take_end(struct multi *m, uint32_t i, slice_t reply)
{
    struct stream_end *e = end_of(m, i);
    struct stream_id last = {0, 0};
    uint64_t unused;
    if (e->topic_id == 0 && !e->no_key && !e->topic->only_stream && reply.ptr[0] == TOPIC_UNKNOWN) {
        e->no_key = true;
        ask_end(m, i);
        return;
    }
    if (e->topic_id == 0) {
        e->row_is_new = true;
        if (topic_take_row(m->n, e->topic, reply) && e->topic->state == TOPIC_KNOWN) {
            ask_end(m, i);
            return;
        }
    } else if (!info_row(reply, &unused, &unused, &unused, &last) && !e->row_is_new) {
        topic_invalidate(e->topic, e->topic_id);
        ask_end(m, i);
        return;
    }
    int len = snprintf(e->id, sizeof e->id, "%llu-%llu", (unsigned long long)last.ms, (unsigned long long)last.seq);
    m->deferred->call.argv[e->word] = slice_of(e->id, (size_t)len);
}

/* Replaces each "$" with the last ID of its stream, or 0-0 if there is none, and then runs the command again. */
static void read_from_ends(struct call *c, const struct read_options *o)
{
    struct multi *m = multi_new(c, call_topic_named(c, c->argv[o->keys_at]), take_end, NULL);
    uint32_t n = 0;
    m->sees_missing = m->again = true;
    for (uint32_t i = 0; i < o->n_keys; i++) {
        uint32_t word = o->keys_at + o->n_keys + i;
        if (slice_eq(c->argv[word], SLICE_LIT("$"))) {
            struct stream_end e = {.topic = call_topic_named(c, c->argv[o->keys_at + i]),
                                   .word = word,
                                   .no_key = !c->n->doors->use_engine};
            multi_hold(m, e.topic);
            buf_append(&m->name, &e, sizeof e);
            n++;
        }
    }
    for (uint32_t i = 0; i < n; i++) {
        ask_end(m, i);
    }
    multi_begin(m);
}

static bool is_absent(const struct call *c, uint32_t i)
{
    return c->deferred != NULL && i < c->deferred->absent.len && c->deferred->absent.ptr[i];
}

/* Finds stream number `i`, whose name is argv[word]. *t stays NULL if it does not exist. Returns false if the command
 * has been deferred or answered. */
static bool xread_topic(struct call *c, uint32_t word, uint32_t i, bool waits, struct topic_ref **t)
{
    bool makes = waits && c->n->cluster_version < FEATURE_AWAIT_STREAM;
    if (is_absent(c, i)) {
        return true;
    }
    c->missing = false;
    *t = call_stream(c, c->argv[word], makes ? WANT_OR_CREATE_STREAM : WANT_IF_THERE);
    if (*t == NULL && waits && !makes && slice_eq(buf_slice(c->reply), SLICE_LIT("-" IS_STRING "\r\n")) &&
        conn_slot(c->conn, c->slot)->blocked.state == BLOCKED_WAITING) {
        buf_clear(c->reply); /* A reader that has blocked keeps waiting while its key has another type. */
        c->missing = true;
    }
    if (*t == NULL && c->missing) {
        while (c->deferred->absent.len <= i) { /* Only a deferred call can know that a name is missing. */
            buf_put_u8(&c->deferred->absent, 0);
        }
        c->deferred->absent.ptr[i] = 1;
    }
    return *t != NULL || c->missing;
}

/* Looks up all unknown names at once, and waits for the last. Waiting for each in turn would run the command once for
 * each name. Returns false as xread_topic does. */
static bool look_up_together(struct call *c, const struct read_options *o)
{
    struct topic_ref *t = NULL;
    uint32_t last = o->n_keys;
    bool ok = true;
    for (uint32_t i = 0; ok && i < o->n_keys; i++) {
        if (!is_absent(c, i) && call_topic_prefetch(c, c->argv[o->keys_at + i])) {
            last = i;
        } else {
            ok = xread_topic(c, o->keys_at + i, i, o->block, &t);
        }
    }
    if (ok && last < o->n_keys) {
        return xread_topic(c, o->keys_at + last, last, o->block, &t);
    }
    topics_release_txn(c->n, c->conn);
    return ok;
}

void legacy_find_cursors(struct call *c, const struct read_options *o)
{
    for (uint32_t i = 0; o->block && i < o->n_keys; i++) {
        if (slice_eq(c->argv[o->keys_at + o->n_keys + i], SLICE_LIT("$"))) {
            read_from_ends(c, o);
            return;
        }
    }
    struct command_context args = {.cmd = c->cmd, .argv = c->argv, .argc = c->argc, .reply = c->reply};
    struct buf cursors = {0}, bulk = {0};
    bool ok = o->n_keys <= STREAMS_IN_FLIGHT || look_up_together(c, o), only_new;
    for (uint32_t i = 0; ok && i < o->n_keys; i++) {
        struct topic_ref *t = NULL;
        struct stream_cursor at = {.group = node_stream_group(c->n, c->argv[o->keys_at + i])};
        ok = xread_topic(c, o->keys_at + i, i, o->block, &t) && stream_read_id(&args, o, i, &at.after, &only_new);
        stream_cursor_put(&cursors, t == NULL ? &at : &(struct stream_cursor){t->id, t->groups[0], at.after, true});
    }
    if (ok) {
        resp_bulk(&bulk, buf_slice(&cursors));
        xread_begin(c, o, buf_slice(&bulk));
    }
    buf_fini(&cursors);
    buf_fini(&bulk);
}
