/* Writes an audit line for every command that has CMD_AUDITED. For example:
 *
 *   done user=default addr=10.0.0.7:40312 name=deploy: LOCK.FORCE report REASON "holder is gone"
 *   refused user=default addr=10.0.0.7:40312 error="ERR no such member: see CLUSTER.NODES": CLUSTER.REMOVE n9
 *
 * Text that a client chose is quoted wherever it could be misread, and the logger escapes control characters. Passwords
 * in ACL rules are masked. Refusals are limited to one line a second, so that they cannot drown out the lines of
 * commands that succeeded. */
#include "nodes/doors/auth/audit.h"

#include "nodes/doors/auth/access_check.h"
#include "utils/alloc.h"
#include "utils/limits.h"

#include <stdlib.h>

/* An argument or a line that exceeds its limit is truncated, and ends in "...". */
enum { ARG_BYTES = 256, LINE_BYTES = 1536 };

/* The audit line of a command whose request has not completed yet. */
struct audit {
    struct list link; /* in doors.audits */
    bool has_request;
    uint64_t seq; /* the request's sequence number */
    struct buf who, what;
};

/* Appends an argument, in quotes and with its own quotes doubled if necessary. A client therefore cannot craft an
 * argument that reads as two arguments or as another field. */
static void put_arg(struct buf *b, slice_t s)
{
    static const char plain[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789.,:;@/{}[]+*-_%~&#!<>()$|^";
    size_t n = s.len < ARG_BYTES ? s.len : ARG_BYTES;
    bool quoted = n == 0 || s.ptr[n - 1] == ':';
    for (size_t i = 0; i < n && !quoted; i++) {
        quoted = s.ptr[i] == 0 || strchr(plain, s.ptr[i]) == NULL;
    }
    if (quoted) {
        buf_put_u8(b, '"');
    }
    for (size_t i = 0; i < n; i++) {
        buf_put_u8(b, s.ptr[i]);
        if (s.ptr[i] == '"') {
            buf_put_u8(b, '"');
        }
    }
    buf_append_str(b, n < s.len ? "..." : "");
    if (quoted) {
        buf_put_u8(b, '"');
    }
}

void audit_who(struct buf *b, const struct conn *c)
{
    buf_append_str(b, " user=");
    put_arg(b, access_user(c));
    buf_append_str(b, " addr=");
    put_arg(b, slice_str(c->remote));
    if (c->name.len > 0) {
        buf_append_str(b, " name=");
        put_arg(b, buf_slice(&c->name));
    }
}

/* Returns true if the argument is an ACL rule that contains a secret: `>password`, `<password`, `#hash` or `!hash`. */
static bool is_secret(const struct command *cmd, slice_t arg)
{
    return cmd->flags & CMD_SECRETS && arg.len > 1 && strchr("><#!", arg.ptr[0]) != NULL && arg.ptr[0] != '\0';
}

void audit_what(struct buf *b, const struct call *c)
{
    buf_append_str(b, c->cmd->name);
    for (uint32_t i = 1; i < c->argc; i++) {
        buf_put_u8(b, ' ');
        if (b->len > LINE_BYTES) {
            buf_append_str(b, "...");
            return;
        }
        if (is_secret(c->cmd, c->argv[i])) {
            buf_put_u8(b, c->argv[i].ptr[0]);
            buf_append_str(b, "***");
        } else {
            put_arg(b, c->argv[i]);
        }
    }
}

/* An error reply is logged as "refused", except UNCERTAIN, which is logged as "unknown" because the command may have
 * taken effect. */
void audit_write(struct node *n, slice_t reply, slice_t who, slice_t what)
{
    bool failed = reply.len > 0 && reply.ptr[0] == '-';
    uint64_t suppressed = 0;
    if (failed && !log_limit_pass(&n->doors->audit_refused, n->now_ms, &suppressed)) {
        return;
    }
    struct buf line = {0};
    enum error_word word;
    bool unknown = failed && error_find(reply, &word) && word == ERROR_UNCERTAIN;
    buf_append_str(&line, unknown ? "unknown" : failed ? "refused" : "done");
    buf_append_slice(&line, who);
    if (failed) {
        const uint8_t *end = memchr(reply.ptr, '\r', reply.len);
        buf_append_str(&line, " error=");
        put_arg(&line, slice_of(reply.ptr + 1, end != NULL ? (size_t)(end - reply.ptr) - 1 : reply.len - 1));
    }
    buf_append_str(&line, ": ");
    buf_append_slice(&line, what);
    if (suppressed > 0) {
        buf_printf(&line, " (earlier refusals not logged: %llu)", (unsigned long long)suppressed);
    }
    node_log_text(n, failed ? LOG_WARN : LOG_INFO, ABOUT(AUDIT), buf_slice(&line));
    buf_fini(&line);
}

static void audit_record_free(struct audit *a)
{
    list_remove(&a->link);
    buf_fini(&a->who);
    buf_fini(&a->what);
    free(a);
}

struct audit *audit_begin(const struct call *c)
{
    struct audit *a = xcalloc(1, sizeof *a);
    audit_who(&a->who, c->conn);
    audit_what(&a->what, c);
    list_push_back(&c->n->doors->audits, &a->link);
    return a;
}

void audit_end(struct node *n, struct audit *take_a, slice_t reply)
{
    audit_write(n, reply, buf_slice(&take_a->who), buf_slice(&take_a->what));
    audit_record_free(take_a);
}

void audit_done(struct node *n, struct request *r, struct reply answer)
{
    list_each_safe (it, &n->doors->audits) {
        struct audit *a = CONTAINER_OF(it, struct audit, link);
        if (a->has_request && a->seq == r->seq) {
            audit_end(n, a, answer.bytes);
            break;
        }
    }
    door_done(n, r, answer);
}

void audit_attach(struct call *c, struct request *r)
{
    struct audit *a = audit_begin(c);
    a->has_request = true;
    a->seq = r->seq;
    r->done = audit_done;
}

void audit_call(struct call *c)
{
    struct buf who = {0}, what = {0};
    /* Attempts by unauthenticated clients are only counted, in synaxis_refused_total. */
    if (c->skip_audit || !c->conn->authenticated) {
        return;
    }
    audit_who(&who, c->conn);
    audit_what(&what, c);
    audit_write(c->n, buf_slice(c->reply), buf_slice(&who), buf_slice(&what));
    buf_fini(&who);
    buf_fini(&what);
}

void audit_free(struct doors *d)
{
    list_each_safe (it, &d->audits) {
        audit_record_free(CONTAINER_OF(it, struct audit, link));
    }
}
