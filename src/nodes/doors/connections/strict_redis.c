/* Implements strict_redis.h. */
#include "nodes/doors/connections/strict_redis.h"

#include "nodes/doors/transactions/multi.h"

static bool has_only_eval(const struct multi_state *m)
{
    struct reader r = reader_of(buf_slice(&m->commands));
    for (uint32_t i = 0; i < m->n; i++) {
        uint32_t argc = reader_u32(&r);
        if (!slice_eq(reader_bytes(&r), SLICE_LIT("EVAL"))) {
            return false;
        }
        while (--argc > 0) {
            reader_bytes(&r);
        }
    }
    return true;
}

/* Returns true for an EXEC that probably comes from phpredis, which does not identify itself.
 *
 * phpredis raises an error among the results, but takes an error of EXEC itself for the header of the results. It then
 * waits for them until its timeout, or returns none if it is in a pipeline. Some other drivers raise only an error of
 * EXEC itself, so this test is narrow. They pipeline their transactions, which phpredis does only on request, as for
 * the scripts of Laravel's Queue::bulk(). */
static bool is_exec_of_phpredis(const struct call *c, const struct multi_state *m)
{
    return slice_eq(c->argv[0], SLICE_LIT("EXEC")) && !c->conn->chose_proto && c->conn->lib_name.len == 0 &&
           (!m->pipelined || has_only_eval(m));
}

void strict_redis_note_command(const struct call *c)
{
    struct conn *conn = c->conn;
    struct door_slot *s = conn_slot(conn, c->slot);
    struct multi_state *m = conn->multi_state;
    slice_t name = c->argv[0];
    /* The commands that Redis lacks have a dot in their names. A real Sentinel answers NOQUORUM too. */
    s->own_errors = (name.len > 0 && memchr(name.ptr, '.', name.len) != NULL) || slice_ieq(name, "SENTINEL");
    if (conn->kind == DOOR_RESP && conn->multi && m != NULL) {
        m->pipelined |= c->more_input || conn->out.len > 0 || c->slot > conn->first_slot;
        s->exec_commands = is_exec_of_phpredis(c, m) ? m->n : 0;
    }
}

slice_t strict_redis_error(const struct door_slot *s, slice_t error, struct buf *out)
{
    enum error_word word;
    if (s->own_errors || !error_find(error, &word) || word != ERROR_NOQUORUM) {
        return error;
    }
    size_t skipped = strlen("-NOQUORUM");
    buf_append_str(out, "-NOREPLICAS");
    buf_append(out, error.ptr + skipped, error.len - skipped);
    return buf_slice(out);
}

/* Returns true if the error says that the cluster could not run a transaction that Redis would have accepted. */
static bool is_failure_of_cluster(enum error_word word)
{
    return error_http_status(word) >= 500 || word == ERROR_LIMIT || word == ERROR_CROSSGROUP;
}

slice_t strict_redis_reply(const struct door_slot *s, slice_t error, struct buf *out)
{
    enum error_word word;
    if (s->exec_commands == 0 || !error_find(error, &word) || !is_failure_of_cluster(word)) {
        return error;
    }
    resp_array(out, s->exec_commands);
    buf_append_slice(out, error);
    for (uint32_t i = 1; i < s->exec_commands; i++) {
        resp_error(out, error_word(word), "see the first result of EXEC");
    }
    return buf_slice(out);
}
